package reconciler

import (
	"cmp"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file is tuning for services with many tasks. It does not affect what a plan changes.

// Hints let the caller skip plans, or plan only some slots.
type Hints struct {
	// Updating is set during an update or a drain, or before one begins. If it is set, every start of a task needs
	// a new plan. If not, only a start in a slot with other tasks does.
	Updating bool
	// Independent is set if the slots do not affect each other. Until the service changes, a plan then
	// needs only the slots with changed tasks and the Waiting slots; see Omitted.
	Independent bool
	// Waiting has the slots that may need a change at Plan.RequeueAt. It is set only with Independent.
	Waiting []uint64
}

// Omitted counts the slots and tasks of a replicated service that were left out of Input.Tasks. Every slot in
// Input.Tasks must have a task that is not discarded. Such a plan is valid only if Hints.Independent is set.
type Omitted struct {
	Slots uint64
	Tasks int
}

// hints derives the hints from the planned slots. A new rule that compares slots with each other must
// clear Independent; checkHints in the tests finds a rule that does not.
func (p *planner) hints(slots []taskSlot) Hints {
	h := Hints{Updating: p.isUpdating() || p.HeldBack || p.draining}
	replicated := !p.job && !p.global
	readsOtherSlots := h.Updating || p.update.stage == paused || p.summary.hasOld
	h.Independent = replicated && !readsOtherSlots && !p.needsMoreSlots
	if !h.Independent || p.plan.RequeueAt.IsZero() {
		return h
	}
	for i := range slots {
		if slots[i].mayWait() {
			h.Waiting = append(h.Waiting, slots[i].number)
		}
	}
	return h
}

// mayWait reports whether the slot may need a change later even if none of its tasks changes.
func (slot *taskSlot) mayWait() bool {
	return slot.current.GetDesiredState() != swarmv1.TaskState_RUNNING ||
		slices.ContainsFunc(slot.tasks, func(t *swarmv1.Task) bool { return t != slot.current && tasks.Wanted(t) })
}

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
