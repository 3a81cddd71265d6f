// Package gcpace sets how far the heap may grow between two garbage collections.
package gcpace

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// minPercent is Go's own default of GOGC.
	minPercent = 100
	// minGrowth is for small heaps, in bytes. With minPercent, a node would collect garbage after each few tasks.
	minGrowth = 9 << 20
	// maxPercent applies until a collection has measured the heap.
	maxPercent = 200
)

// Run adapts GOGC to the heap after each collection, until ctx is done.
func Run(ctx context.Context) {
	current := maxPercent
	defer debug.SetGCPercent(debug.SetGCPercent(current))
	for {
		collected := nextCollection()
		if percent := percentFor(liveBytes()); percent != current {
			current = percent
			debug.SetGCPercent(percent)
		}
		select {
		case <-collected:
		case <-ctx.Done():
			return
		}
	}
}

// percentFor returns GOGC for a live heap of this size. It rounds to tens, since each change stops all goroutines.
func percentFor(live uint64) int {
	percent := minGrowth * 100 / max(live, 1)
	return int(min(max(percent/10*10, minPercent), maxPercent))
}

// nextCollection returns a channel that is closed after the next garbage collection.
func nextCollection() <-chan struct{} {
	collected := make(chan struct{})
	garbage := new(*byte) // a pointer, since tiny objects without one share an allocation
	runtime.AddCleanup(garbage, func(c chan struct{}) { close(c) }, collected)
	return collected
}

func liveBytes() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
