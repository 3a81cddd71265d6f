package pathprobe

import (
	"bytes"
	"crypto/ecdh"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// testNode is a Prober that knows one peer.
type testNode struct {
	*Prober
	Peer
	private []Key
	knows   Peer
	send    func(kind Kind, to netip.Addr, packet []byte)
}

func keyPair(name string) (private, public Key) {
	private = sha256.Sum256([]byte(name))
	key, _ := ecdh.X25519().NewPrivateKey(private[:]) // any 32 bytes are valid
	return private, Key(key.PublicKey().Bytes())
}

func newTestNode(id, address string) *testNode {
	private, public := keyPair(id)
	at := netip.MustParseAddr(address)
	n := &testNode{private: []Key{private}, Peer: Peer{ID: id, Name: id, Address: at, To: at, Keys: []Key{public}}}
	n.Prober = New(Config{
		Self:   func() (string, []Key) { return id, n.private },
		Lookup: func(id string, _ Kind) (Peer, bool) { return n.knows, id == n.knows.ID },
		Send:   func(kind Kind, to netip.Addr, packet []byte) { n.send(kind, to, packet) },
	})
	return n
}

// newPair returns two nodes that are connected without loss.
func newPair() (a, b *testNode) {
	a, b = newTestNode("a", "192.0.2.1"), newTestNode("b", "192.0.2.2")
	a.knows, b.knows = b.Peer, a.Peer
	a.send = func(kind Kind, _ netip.Addr, packet []byte) { b.Receive(kind, packet) }
	b.send = func(kind Kind, _ netip.Addr, packet []byte) { a.Receive(kind, packet) }
	return a, b
}

func (n *testNode) probePeer(t *testing.T, thorough bool) Path {
	return n.Probe(t.Context(), []Target{{Peer: n.knows, Kind: VXLAN, Port: 4799, MTU: 1450}}, thorough)[0]
}

// sealed returns a message as the node would send it to its peer.
func (n *testNode) sealed(m message) []byte {
	return m.seal(derive(n.private[0], n.knows.Keys[0]), 0)
}

// link returns the delay of a packet that is sent at a time after the start, or lost.
type link func(at time.Duration, size int) time.Duration

const lost = -1

func dropsIf(drops func(at time.Duration, size int) bool) link {
	return func(at time.Duration, size int) time.Duration {
		if drops(at, size) {
			return lost
		}
		return time.Millisecond
	}
}

func losing(percent int) link {
	random := rand.New(rand.NewPCG(1, 2))
	return dropsIf(func(time.Duration, int) bool { return random.IntN(100) < percent })
}

func TestProbe_tellsFaultsFromDelays(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		link  link
		state State
		cause string
	}{
		"flawless":  {link: losing(0)},
		"rare loss": {link: losing(2)},
		"far":       {link: func(time.Duration, int) time.Duration { return 700 * ms }},
		"reordering": {link: func(at time.Duration, _ int) time.Duration {
			return at / interval % 3 * 100 * ms
		}},
		"to a busy peer":        {link: func(at time.Duration, _ int) time.Duration { return max(2000*ms-at, 0) }},
		"after a handshake":     {link: dropsIf(func(at time.Duration, _ int) bool { return at < 1000*ms })},
		"with just enough room": {link: dropsIf(func(_ time.Duration, size int) bool { return size+innerHeaders > 1450 })},
		"with a byte too little": {
			link:  dropsIf(func(_ time.Duration, size int) bool { return size+innerHeaders > 1449 }),
			state: Narrow, cause: "packets of 1450 bytes do not get from a to b on port 4799/udp",
		},
		"closed": {link: losing(100), state: Dead, cause: "from a to b at 192.0.2.2, port 4799/udp, get no answer"},
		"lossy":  {link: losing(30), state: Lossy, cause: "packets to port 4799/udp were lost"},
		"breaking": {
			link:  dropsIf(func(at time.Duration, _ int) bool { return at > 100*ms }),
			state: Lossy, cause: "were lost",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b := newPair()
				began := time.Now()
				var inFlight sync.WaitGroup
				defer inFlight.Wait()
				a.send = func(kind Kind, _ netip.Addr, packet []byte) {
					if delay := c.link(time.Since(began), len(packet)); delay != lost {
						inFlight.Go(func() {
							time.Sleep(delay)
							b.Receive(kind, packet)
						})
					}
				}
				p := a.probePeer(t, true)
				if p.State() != c.state || time.Since(began) > Timeout {
					t.Errorf("state %d after %s, want %d: %+v", p.State(), time.Since(began), c.state, p)
				}
				f, faulty := p.Finding("a")
				if faulty != (c.cause != "") || !strings.Contains(f.Cause, c.cause) {
					t.Errorf("got %+v, want %q", f, c.cause)
				}
				if faulty && (f.Check != finding.Path || f.Node != "a" || f.Peer != "b" || f.Remedy == "") {
					t.Errorf("got %+v", f)
				}
			})
		})
	}
}

func TestProbe_isShortUnlessPacketsAreLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newPair()
		if p := a.probePeer(t, false); p.Sent != quickCount || p.LargeAnswered != 1 {
			t.Errorf("got %+v", p)
		}
		a.send = func(kind Kind, _ netip.Addr, packet []byte) {
			if len(packet) < 1000 {
				b.Receive(kind, packet)
			}
		}
		if p := a.probePeer(t, false); p.State() != Narrow {
			t.Errorf("got %+v", p)
		}
	})
}

func TestProbe_worksWhileAKeyIsRotated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newPair()
		private, public := keyPair("next")
		b.private = append(b.private, private)
		a.knows.Keys = []Key{public, b.Keys[0]} // a has learned of the switch before b has made it
		for _, n := range []*testNode{a, b} {
			if p := n.probePeer(t, false); p.Answered != quickCount {
				t.Errorf("from %s: %+v", n.ID, p)
			}
		}
	})
}

func TestProbe_countsOnlyAnswersToItsOwnProbes(t *testing.T) {
	for name, forge := range map[string]func(a, b *testNode, m message){
		"of another burst": func(a, b *testNode, m message) {
			m.burst++
			a.Receive(VXLAN, b.sealed(m))
		},
		"to a probe that was not sent": func(a, b *testNode, m message) {
			m.seq += 1000
			a.Receive(VXLAN, b.sealed(m))
		},
		"through the other tunnel": func(a, b *testNode, m message) {
			m.encrypted = true
			a.Receive(WireGuard, b.sealed(m))
		},
		"with a wrong key": func(a, _ *testNode, m message) { a.Receive(VXLAN, m.seal([]byte("guess"), 0)) },
	} {
		synctest.Test(t, func(t *testing.T) {
			a, b := newPair()
			a.send = func(_ Kind, _ netip.Addr, packet []byte) {
				m, _ := parse(packet)
				m.answer, m.sender = true, b.ID
				forge(a, b, m)
			}
			if p := a.probePeer(t, false); p.State() != Dead {
				t.Errorf("with answers %s: %+v", name, p)
			}
		})
	}
}

// answersTo returns what the node sends when it receives a packet.
func (n *testNode) answersTo(t *testing.T, kind Kind, packet []byte) (answers [][]byte) {
	n.send = func(via Kind, to netip.Addr, answer []byte) {
		if via != kind || to != n.knows.To || len(answer) > len(packet) {
			t.Errorf("%d bytes to %s by %s answer %d bytes", len(answer), to, via, len(packet))
		}
		answers = append(answers, answer)
	}
	n.Receive(kind, packet)
	return answers
}

func TestReceive_answersOnlyAuthenticProbes(t *testing.T) {
	a, b := newPair()
	probe := message{sender: "a", burst: 7, seq: 3}
	valid := a.sealed(probe)
	if answers := b.answersTo(t, VXLAN, valid); len(answers) != 1 {
		t.Fatalf("got %d answers to a valid probe", len(answers))
	}
	stranger := newTestNode("c", "192.0.2.3")
	stranger.knows = b.Peer
	invalid := map[string][]byte{
		"an unknown node":      stranger.sealed(message{sender: "c"}),
		"another node's name":  stranger.sealed(probe),
		"no key":               probe.seal(nil, 0),
		"an answer":            a.sealed(message{sender: "a", answer: true}),
		"the other tunnel":     a.sealed(message{sender: "a", encrypted: true}),
		"its own probe echoed": b.sealed(message{sender: "b"}),
	}
	for i := range valid {
		invalid[fmt.Sprint("only ", i, " bytes")] = valid[:i]
		for bit := range 8 {
			flipped := slices.Clone(valid)
			flipped[i] ^= 1 << bit
			invalid[fmt.Sprintf("bit %d of byte %d flipped", bit, i)] = flipped
		}
	}
	for name, packet := range invalid {
		if len(b.answersTo(t, VXLAN, packet)) > 0 {
			t.Errorf("a packet with %s got an answer", name)
		}
	}
	b.knows.Keys = []Key{{}} // of low order: all secrets with it are zero
	for _, key := range [][]byte{nil, sign([]byte("skep path probe 1"), make([]byte, 32))} {
		if len(b.answersTo(t, VXLAN, probe.seal(key, 0))) > 0 {
			t.Error("a node with an invalid key got an answer")
		}
	}
}

func TestReceive_limitsAnswersInEachSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newPair()
		probe := a.sealed(message{sender: "a"})
		for range 2 {
			answers := 0
			for range 2 * maxAnswers {
				answers += len(b.answersTo(t, VXLAN, probe))
			}
			if answers != maxAnswers {
				t.Errorf("got %d answers", answers)
			}
			time.Sleep(time.Second)
		}
	})
}

func FuzzReceive(f *testing.F) {
	a, b := newPair()
	authentic := a.sealed(message{sender: "a", burst: 1 << 63, seq: 2, large: true})
	f.Add(authentic)
	f.Add(append(slices.Clone(authentic), 0, 0, 0))
	f.Add(authentic[:headerSize])
	f.Add(message{sender: strings.Repeat("x", 255), answer: true}.seal(nil, 400))
	f.Fuzz(func(t *testing.T, packet []byte) {
		if len(b.answersTo(t, VXLAN, packet)) > 0 && !bytes.HasPrefix(packet, authentic) {
			t.Errorf("%x got an answer", packet)
		}
		m, ok := parse(packet)
		if !ok {
			return
		}
		sealed := m.seal([]byte("key"), len(packet))
		if again, _ := parse(sealed); again != m || len(sealed) != len(packet) || !isAuthentic(sealed, []byte("key")) {
			t.Errorf("%+v became %+v", m, again)
		}
	})
}

func TestNeighbours_probeEachOtherAndCoverAllNodes(t *testing.T) {
	for size := 1; size <= 30; size++ {
		var all []Peer
		for i := range size {
			all = append(all, Peer{ID: fmt.Sprint(i * 7 % 31)})
		}
		probes := map[[2]string]bool{}
		for i, self := range all {
			for _, p := range Neighbours(self.ID, slices.Concat(all[:i], all[i+1:])) {
				probes[[2]string{self.ID, p.ID}] = true
			}
		}
		if len(probes) != size*min(size-1, MaxPeers) {
			t.Errorf("%d nodes probe %d paths", size, len(probes))
		}
		for path := range probes {
			if !probes[[2]string{path[1], path[0]}] {
				t.Errorf("of %d nodes, %s probes %s, but not the reverse", size, path[0], path[1])
			}
		}
	}
}

func TestProbe_tellsOverloadFromAFirewall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newPair()
		// The doctor's background probes precede each examination.
		remedy := func() string {
			a.probePeer(t, false)
			time.Sleep(10 * time.Second)
			f, _ := a.probePeer(t, true).Finding("a")
			return f.Remedy
		}
		a.send = func(kind Kind, _ netip.Addr, packet []byte) {
			time.AfterFunc(2*Timeout, func() { b.Receive(kind, packet) })
		}
		if got := remedy(); !strings.Contains(got, "is overloaded") || strings.Contains(got, "firewall") {
			t.Errorf("with late answers: got %q", got)
		}
		a.send = func(Kind, netip.Addr, []byte) {}
		time.Sleep(lateWindow)
		if got := remedy(); !strings.Contains(got, "Allow 4799/udp") {
			t.Errorf("without answers: got %q", got)
		}
	})
}

func TestProbe_ofALeaseIsAnsweredOnlyByANodeThatVouchesForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newPair()
		b.cfg.Vouches = func(node, lease string) bool { return node == "a" && lease == "held" }
		for lease, want := range map[string]bool{"held": true, "revoked": false} {
			if path := a.Probe(t.Context(), []Target{{Peer: a.knows, Kind: VXLAN, Lease: lease}}, false)[0]; (path.Answered > 0) != want {
				t.Errorf("%d probes of the %s lease were answered", path.Answered, lease)
			}
		}
	})
}
