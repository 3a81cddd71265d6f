package reconciler

import (
	"cmp"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// This file is tuning for services with many tasks. It does not affect what a plan changes.

// buffers is memory that is reused from plan to plan. A plan needs about a hundred bytes for each task,
// and an update of a large service makes many plans.
type buffers struct {
	kept, sorted []*swarmv1.Task
	slots        []taskSlot
	offsets      []uint32
}

// reuse returns an empty slice with a capacity of at least n, backed by *buffer.
func reuse[T any](buffer *[]T, n int) []T {
	*buffer = slices.Grow((*buffer)[:0], n)
	return *buffer
}

// sortBySlot returns the tasks sorted by slot, and by age within each slot.
func (b *buffers) sortBySlot(all []*swarmv1.Task) []*swarmv1.Task {
	var highest uint64
	for _, t := range all {
		highest = max(highest, t.GetSlot())
	}
	if highest > 4*uint64(len(all)) {
		slices.SortFunc(all, func(x, y *swarmv1.Task) int {
			return cmp.Or(cmp.Compare(x.GetSlot(), y.GetSlot()), byAge(x, y))
		})
		return all
	}
	// The slot numbers are dense, so a counting sort is much faster. offsets[n] is the position of the
	// next task of slot n.
	offsets := reuse(&b.offsets, int(highest)+2)[:highest+2]
	clear(offsets)
	for _, t := range all {
		offsets[t.GetSlot()+1]++
	}
	for i := range offsets[1:] {
		offsets[i+1] += offsets[i]
	}
	sorted := reuse(&b.sorted, len(all))[:len(all)]
	for _, t := range all {
		sorted[offsets[t.GetSlot()]] = t
		offsets[t.GetSlot()]++
	}
	var begin uint32
	for _, end := range offsets {
		if end > begin+1 {
			slices.SortFunc(sorted[begin:end], byAge)
		}
		begin = end
	}
	return sorted
}
