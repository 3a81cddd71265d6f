package wireguard

import (
	"bytes"
	"net/netip"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"syscall"
	"testing"
	"time"
)

// The limits are for the heap: the race detector multiplies resident memory. Most of the heap of a
// Link is buffers that it never touches, so run this test alone, without -race, for resident figures.
func TestLink_costsLittle(t *testing.T) {
	hosts := connect(t, "10.96.1.1", "10.96.1.2")
	h, other := hosts[0], hosts[1]
	checkGrowth := watchMemory(t)
	h.open(t)
	checkGrowth("a Link without peers", 32)

	peers := []Peer{other.peer()}
	for i := range byte(9) { // these do not exist, so handshakes fail
		key := newKey(t).PublicKey()
		peers = append(peers, Peer{key, netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 96, 1, 100 + i}), wirePort)})
	}
	must(t, h.wire.SetPeers(peers))
	pass(2 * handshakeDelay)
	checkGrowth("a Link with 10 peers", 34)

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
	checkGrowth("two Links", 66)
	send(t, h, other, other.inner(), 4<<20)
	checkGrowth("two Links after 4 MiB of TCP", 100)
}

// watchMemory returns a function that fails the test if the live heap has grown by more than
// maxMiB since now.
func watchMemory(t *testing.T) (checkGrowth func(state string, maxMiB int)) {
	heapBefore, residentBefore := liveHeap(), resident(t)
	return func(state string, maxMiB int) {
		t.Helper()
		grown := liveHeap() - heapBefore
		t.Logf("%s: %d KiB of heap, %d KiB resident", state, grown, resident(t)-residentBefore)
		if grown > maxMiB<<10 {
			t.Errorf("%s: more than %d MiB of heap", state, maxMiB)
		}
	}
}

// liveHeap returns the size of all reachable objects, in KiB.
func liveHeap() int {
	runtime.GC()
	runtime.GC() // pools keep their buffers for one more collection
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc >> 10)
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
