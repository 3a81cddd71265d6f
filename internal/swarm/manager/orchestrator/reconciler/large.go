package orchestrator

import (
	"cmp"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// workspace is memory that is reused from plan to plan: a plan needs some hundred bytes for each
// task of a service, and an update of a large service makes many plans. Its contents are invalid
// once the plan is computed.
type workspace struct {
	tasks, kept, sorted []*swarmv1.Task
	slots               []taskSlot
	ends                []uint32
}

// bySlot returns tasks sorted by slot, and by age in each slot.
func (w *workspace) bySlot(tasks []*swarmv1.Task) []*swarmv1.Task {
	last := uint64(0)
	for _, t := range tasks {
		last = max(last, t.GetSlot())
	}
	if last > 4*uint64(len(tasks))+1000 {
		slices.SortFunc(tasks, func(a, b *swarmv1.Task) int { return cmp.Or(cmp.Compare(a.GetSlot(), b.GetSlot()), byAge(a, b)) })
		return tasks
	}
	// Slot numbers have no large gaps, so a counting sort works: ends has, for each slot, the index
	// after its last task, which is the index of the next slot's first task.
	w.ends = slices.Grow(w.ends[:0], int(last)+2)[:last+2]
	clear(w.ends)
	for _, t := range tasks {
		w.ends[t.GetSlot()+1]++
	}
	for i := range w.ends[1:] {
		w.ends[i+1] += w.ends[i]
	}
	w.sorted = slices.Grow(w.sorted[:0], len(tasks))[:len(tasks)]
	for _, t := range tasks {
		at := &w.ends[t.GetSlot()]
		w.sorted[*at] = t
		*at++
	}
	begin := uint32(0)
	for _, end := range w.ends {
		if end > begin+1 {
			slices.SortFunc(w.sorted[begin:end], byAge)
		}
		begin = end
	}
	return w.sorted
}

// byAge compares tasks by creation time, the oldest first.
func byAge(a, b *swarmv1.Task) int {
	x, y := a.GetMeta().GetCreatedAt(), b.GetMeta().GetCreatedAt()
	return cmp.Or(cmp.Compare(x.GetSeconds(), y.GetSeconds()), cmp.Compare(x.GetNanos(), y.GetNanos()), cmp.Compare(a.GetId(), b.GetId()))
}
