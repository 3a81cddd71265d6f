package wireguard

import (
	"bytes"
	"net/netip"
	"os"
	"runtime/debug"
	"strconv"
	"syscall"
	"testing"
	"time"
)

// Run this one alone for figures that mean something.
func TestLink_costsLittle(t *testing.T) {
	hosts := connect(t, "10.96.1.1", "10.96.1.2")
	h, other := hosts[0], hosts[1]
	before := resident(t)
	h.open(t)
	t.Logf("memory of a Link without peers: %d KiB", resident(t)-before)

	peers := []Peer{other.peer()}
	for i := range byte(9) { // these do not exist, so handshakes fail
		key := newKey(t).PublicKey()
		peers = append(peers, Peer{key, netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 96, 1, 100 + i}), wirePort)})
	}
	must(t, h.wire.SetPeers(peers))
	pass(2 * handshakeDelay)
	t.Logf("with 10 peers: %d KiB", resident(t)-before)

	must(t, h.wire.SetPeers(peers[:1]))
	used := processorTime(t)
	pass(2 * time.Second)
	used = processorTime(t) - used
	t.Logf("processor time while idle: %s in 2s", used)
	if used > 200*time.Millisecond {
		t.Errorf("an idle Link used the processor for %s in 2s", used)
	}

	other.open(t)
	must(t, other.wire.SetPeers([]Peer{h.peer()}))
	two := resident(t)
	send(t, h, other, other.inner(), 4<<20)
	busy := resident(t) // pools keep their buffers for one more collection
	t.Logf("two Links in this process: %d KiB, after 4 MiB of TCP between them %d KiB, later %d KiB",
		two-before, busy-before, resident(t)-before)
}

// resident is how much memory of this process is in use, in KiB.
func resident(t *testing.T) int {
	t.Helper()
	debug.FreeOSMemory()
	text, err := os.ReadFile("/proc/self/statm")
	must(t, err)
	pages, err := strconv.Atoi(string(bytes.Fields(text)[1]))
	must(t, err)
	return pages * os.Getpagesize() / 1024
}

func processorTime(t *testing.T) time.Duration {
	t.Helper()
	var u syscall.Rusage
	must(t, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
