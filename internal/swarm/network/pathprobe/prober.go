package pathprobe

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/panics"
)

// Config configures a Prober. Its functions are called concurrently, and must not block.
type Config struct {
	// Self returns this node's ID, and its private keys, the current one first.
	Self func() (id string, keys []Key)
	// Lookup returns the node of the swarm with this ID, as it is reached by a kind of path.
	Lookup func(id string, kind Kind) (Peer, bool)
	// Send sends a packet through the tunnel of a kind. The receiver passes it to [Prober.Receive].
	Send func(kind Kind, to netip.Addr, packet []byte)
	// Vouches reports whether this node answers the probes of another that name a lease. Nil answers none.
	Vouches func(nodeID, leaseID string) bool
}

// Peer is another node.
type Peer struct {
	ID, Name string
	Address  netip.Addr // where its tunnels end
	To       netip.Addr // the destination of probes: Address, or its address inside WireGuard
	Keys     []Key      // public; at least one, the current one first
}

// Target is a path to probe.
type Target struct {
	Peer
	Kind Kind
	Port uint16
	MTU  int // of containers on that path
	// Lease, unless empty, is the ID of a lease. The peer then answers only if it vouches for that lease.
	Lease string
}

// Prober sends probes to other nodes, and answers theirs. It is safe for concurrent use.
type Prober struct {
	cfg  Config
	keys keyCache

	mu       sync.Mutex // guards the fields below, and the bursts
	bursts   map[uint64]*burst
	second   time.Time      // start of the second that answered counts
	answered map[string]int // by node ID
}

const (
	// Timeout is the longest time that Probe takes.
	Timeout = 2500 * time.Millisecond
	// MaxPeers is the number of nodes that Neighbours chooses at most.
	MaxPeers = 8

	interval = 10 * time.Millisecond // between the probes of a path
	// reorderGrace is how long a probe may be overtaken by later ones until it counts as lost.
	reorderGrace = 300 * time.Millisecond
	// lateWindow is how long a burst that has found a fault still records answers.
	lateWindow = 30 * time.Second
	// maxAnswers limits the answers to a node in each second. Further probes are dropped.
	maxAnswers = 500
)

// New returns a Prober.
func New(cfg Config) *Prober {
	return &Prober{cfg: cfg, bursts: map[uint64]*burst{}, answered: map[string]int{}}
}

// Neighbours returns the peers that a node probes: all of them, or the MaxPeers that are next to it in the ring of
// node IDs. So every node is probed by as many nodes as it probes.
func Neighbours(self string, peers []Peer) []Peer {
	ring := slices.SortedFunc(slices.Values(peers), func(a, b Peer) int { return strings.Compare(a.ID, b.ID) })
	if len(ring) <= MaxPeers {
		return ring
	}
	at, _ := slices.BinarySearchFunc(ring, self, func(p Peer, id string) int { return strings.Compare(p.ID, id) })
	chosen := make([]Peer, MaxPeers)
	for i := range chosen {
		chosen[i] = ring[(at+len(ring)-MaxPeers/2+i)%len(ring)]
	}
	return chosen
}

// Probe probes all targets concurrently. Unless thorough is set, a path that loses none of its first few probes
// gets no more.
func (p *Prober) Probe(ctx context.Context, targets []Target, thorough bool) []Path {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	paths := make([]Path, len(targets))
	var probing panics.WaitGroup
	for i, t := range targets {
		probing.Go(func() { paths[i] = p.probe(ctx, &burst{target: t, thorough: thorough}) })
	}
	probing.Wait()
	return paths
}

func (p *Prober) probe(ctx context.Context, b *burst) Path {
	id := rand.Uint64()
	p.mu.Lock()
	p.bursts[id] = b
	p.mu.Unlock()

	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for ctx.Err() == nil {
		p.mu.Lock()
		seq, step := b.next()
		p.mu.Unlock()
		if step == stop {
			break
		}
		if step == send {
			m := message{burst: id, seq: uint16(seq), lease: b.target.Lease}
			if hasLarge(seq) {
				large := m
				large.large = true
				p.send(b.target.Peer, b.target.Kind, large, b.target.MTU-innerHeaders)
			}
			p.send(b.target.Peer, b.target.Kind, m, 0)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
		}
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	path := b.result()
	b.ended, b.verdict = time.Now(), path.State()
	if b.verdict != Dead && b.verdict != Lossy {
		delete(p.bursts, id)
	}
	path.Late = p.hadLateAnswers(b.target)
	return path
}

// hadLateAnswers reports whether late answers have refuted a recent fault of a path. It drops the bursts that are
// older than lateWindow. p.mu is held.
func (p *Prober) hadLateAnswers(t Target) (late bool) {
	for id, b := range p.bursts {
		switch {
		case b.ended.IsZero():
		case time.Since(b.ended) > lateWindow:
			delete(p.bursts, id)
		case b.target.ID == t.ID && b.target.Kind == t.Kind:
			late = late || b.result().State() != b.verdict
		}
	}
	return late
}

func (p *Prober) send(to Peer, kind Kind, m message, size int) {
	self, keys := p.cfg.Self()
	key, ok := p.keys.shared(keys[0], to.Keys[0])
	if !ok {
		return
	}
	m.sender, m.encrypted = self, kind == WireGuard
	p.cfg.Send(kind, to.To, m.seal(key, size))
}

// Receive handles a packet that has arrived through the tunnel of a kind. It drops all that no node of the swarm
// has sent to this one.
func (p *Prober) Receive(kind Kind, packet []byte) {
	m, ok := parse(packet)
	if !ok || m.encrypted != (kind == WireGuard) {
		return
	}
	peer, ok := p.cfg.Lookup(m.sender, kind)
	if !ok || !p.isFrom(peer, packet) {
		return
	}
	if m.answer {
		p.recordAnswer(m, kind)
		return
	}
	mayAnswer := m.lease == "" || (p.cfg.Vouches != nil && p.cfg.Vouches(peer.ID, m.lease))
	if p.admitProbe(peer.ID, kind) && mayAnswer {
		m.answer = true
		p.send(peer, kind, m, 0)
	}
}

// isFrom tries all keys of both nodes, since either may be rotating its key.
func (p *Prober) isFrom(peer Peer, packet []byte) bool {
	_, own := p.cfg.Self()
	for _, private := range own {
		for _, public := range peer.Keys {
			if key, ok := p.keys.shared(private, public); ok && isAuthentic(packet, key) {
				return true
			}
		}
	}
	return false
}

func (p *Prober) recordAnswer(m message, kind Kind) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if b := p.bursts[m.burst]; b != nil && b.target.isAnsweredBy(m, kind) {
		b.record(int(m.seq), m.large)
	}
}

func (t Target) isAnsweredBy(m message, kind Kind) bool {
	return t.ID == m.sender && t.Kind == kind && t.Lease == m.lease
}

// admitProbe records a probe of a node, and reports whether it may be answered.
func (p *Prober) admitProbe(from string, kind Kind) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, b := range p.bursts {
		if b.target.ID == from && b.target.Kind == kind {
			b.heard = true
		}
	}
	if now := time.Now(); now.Sub(p.second) >= time.Second {
		p.second = now
		clear(p.answered)
	}
	p.answered[from]++
	return p.answered[from] <= maxAnswers
}
