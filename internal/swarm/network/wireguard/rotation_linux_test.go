package wireguard

import (
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"
)

// propagation is the time that the swarm takes to send an update to its nodes.
const propagation = time.Second

func TestSetKey_interruptsNothingAfterAnAnnouncement(t *testing.T) {
	a, b := overlayPair(t)
	old, next := a.peer(), newKey(t)
	there, back := stream(t, a, b), stream(t, b, a)

	a.key = next
	must(t, b.wire.SetPeers([]Peer{old, a.peer()}))
	pass(propagation)
	must(t, a.wire.SetKey(next))
	pass(propagation) // until b is informed of the change
	b.reach(t, a, a.inner())
	must(t, b.wire.SetPeers([]Peer{a.peer()}))
	pass(propagation)

	for name, gap := range map[string]time.Duration{"from": there(), "to": back()} {
		t.Logf("longest interruption %s the node with the new key: %s", name, gap)
		if gap > propagation/2 {
			t.Errorf("traffic %s the node with the new key was interrupted for %s", name, gap)
		}
	}
}

func TestSetKey_interruptsTrafficWithoutAnAnnouncement(t *testing.T) {
	a, b := overlayPair(t)
	there, back := stream(t, a, b), stream(t, b, a)
	a.key = newKey(t)
	must(t, a.wire.SetKey(a.key))
	pass(propagation)
	must(t, b.wire.SetPeers([]Peer{a.peer()}))
	b.reach(t, a, a.inner())
	pass(propagation)
	if gap := there(); gap < propagation/2 || gap > 2*propagation {
		t.Errorf("traffic from the node with the new key was interrupted for %s, want about %s", gap, propagation)
	}
	// The old session can still decrypt, so this direction may not be interrupted at all.
	if gap := back(); gap > 2*propagation {
		t.Errorf("traffic to the node with the new key was interrupted for %s", gap)
	}
}

func TestSetKey_keepsOnlyTheAddressOfThePreviousKey(t *testing.T) {
	h := connect(t, "10.96.1.1")[0]
	h.open(t)
	var last []netip.Addr
	for range 3 {
		last = []netip.Addr{h.inner()}
		h.key = newKey(t)
		must(t, h.wire.SetKey(h.key))
		last = append(last, h.inner())
	}
	link, err := h.links.LinkByName(wireName)
	must(t, err)
	has, err := h.links.AddrList(link, 10) // AF_INET6
	must(t, err)
	if len(has) != 2 {
		t.Fatalf("the interface has the addresses %v, want %v", has, last)
	}
	for _, a := range has {
		if address, _ := netip.AddrFromSlice(a.IP); address != last[0] && address != last[1] {
			t.Errorf("the interface still has the address %s", address)
		}
	}
}

// overlayPair returns two hosts whose overlays are connected.
func overlayPair(t *testing.T) (a, b *host) {
	t.Helper()
	hosts := connect(t, "10.96.1.1", "10.96.1.2")
	a, b = hosts[0], hosts[1]
	connectPeers(t, hosts)
	overlayOf(t, a, b)
	if !a.ask(t, b.echo(t, b.address), secret, soon) {
		t.Fatal("no response through the VXLAN")
	}
	return a, b
}

// stream sends a packet every two milliseconds over the overlay. The returned function stops
// it, and returns the longest gap between received packets.
func stream(t *testing.T, from, to *host) (stop func() time.Duration) {
	t.Helper()
	ear := to.listen(t, netip.AddrPortFrom(to.address, 0))
	mouth := from.listen(t, netip.AddrPortFrom(from.address, 0))
	target := ear.LocalAddr().(*net.UDPAddr).AddrPort()
	var (
		both    sync.WaitGroup
		longest time.Duration
		end     = make(chan struct{})
	)
	both.Go(func() {
		each := time.NewTicker(2 * time.Millisecond)
		defer each.Stop()
		for {
			select {
			case <-end:
				return
			case <-each.C:
				_, _ = mouth.WriteToUDPAddrPort([]byte(secret), target)
			}
		}
	})
	both.Go(func() {
		last, packet := time.Now(), make([]byte, 100)
		for {
			_, _, err := ear.ReadFromUDPAddrPort(packet)
			longest = max(longest, time.Since(last))
			last = time.Now()
			if err != nil {
				return
			}
		}
	})
	stop = sync.OnceValue(func() time.Duration {
		close(end)
		ear.Close()
		both.Wait()
		return longest
	})
	t.Cleanup(func() { stop() })
	return stop
}

// pass waits for a time that is part of the measurement.
func pass(d time.Duration) { <-time.After(d) }
