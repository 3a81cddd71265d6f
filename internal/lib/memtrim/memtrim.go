// Package memtrim returns unused heap memory to the operating system.
package memtrim

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// idleCheckInterval is the interval at which the daemon checks whether it is idle.
	idleCheckInterval = 15 * time.Second
	// idleAllocLimit is the maximum number of bytes that an idle daemon allocates per interval; a
	// startup or a task takes more.
	idleAllocLimit = 1 << 20
	// minReclaim is the minimum number of bytes allocated since the last release for another one
	// to pay off.
	minReclaim = 4 << 20
)

// Run releases memory after each burst of work, until ctx is done. The Go runtime would keep as much
// as the next burst might need, which is a lot next to the containers of a small machine.
func Run(ctx context.Context) {
	tick := time.NewTicker(idleCheckInterval)
	defer tick.Stop()
	var d idleDetector
	for {
		select {
		case <-tick.C:
			if d.shouldRelease(allocated()) {
				debug.FreeOSMemory()
			}
		case <-ctx.Done():
			return
		}
	}
}

// idleDetector decides when to return memory. Its fields are the total bytes allocated at the last check
// and at the last release.
type idleDetector struct{ lastSample, lastRelease uint64 }

// shouldRelease reports whether to return memory now, given the total bytes allocated since the start.
func (d *idleDetector) shouldRelease(allocated uint64) bool {
	idle := allocated-d.lastSample < idleAllocLimit
	d.lastSample = allocated
	if !idle || allocated-d.lastRelease < minReclaim {
		return false
	}
	d.lastRelease = allocated
	return true
}

func allocated() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
