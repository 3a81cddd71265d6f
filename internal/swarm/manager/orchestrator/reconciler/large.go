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
	// Updating is set if an update is in progress or about to begin. If it is set, every start of a task needs
	// a new plan. If not, only a start in a slot with other tasks does.
	Updating bool
	// Independent is set if the slots do not affect each other. Until the service changes, a plan then
	// needs only the slots with changed tasks and the Waiting slots; see Omitted.
	Independent bool
	// Waiting has the slots that may need a change at Plan.RequeueAt. It is set only with Independent.
	Waiting []uint64
	// Window has the slots that an update is replacing and those that it replaces next, if all other slots are at
	// rest. Until the service or a task outside them changes, a plan then needs only these slots; see Omitted.
	Window []uint64
}

// Omitted counts the slots and tasks of a replicated service that were left out of Input.Tasks. Every slot in
// Input.Tasks must have a task that is not discarded. A plan of independent slots is valid only if Hints.Independent
// is set, and a plan of a window only if it has a Hints.Window.
type Omitted struct {
	Slots uint64
	Tasks int
}

// hints derives the hints from the planned slots. A new rule that compares slots with each other must
// clear Independent; checkHints in the tests finds a rule that does not.
func (p *planner) hints(slots []taskSlot) Hints {
	h := Hints{Updating: p.update.active || p.update.waiting > 0 || p.update.handingOver || p.HeldBack}
	replicated := !p.job && !p.global
	h.Independent = replicated && !h.Updating && !p.update.paused && !p.needsMoreSlots
	if replicated && p.isRollingSteadily() {
		h.Window = p.window(slots)
	}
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

// isRollingSteadily reports whether a stop-first update is in progress, and has slots left after this plan. The rules
// of start-first read the tasks of all slots.
func (p *planner) isRollingSteadily() bool {
	u := &p.update
	undisturbed := p.plan.Service == nil && !p.HeldBack && !p.needsMoreSlots && !u.keepsSurplus
	return u.active && !u.startFirst && u.postponed > 0 && undisturbed
}

// batchesAhead is how many batches of outdated slots a window has. When they are used up, a plan of all slots makes
// the next window.
const batchesAhead = 4

// window returns Hints.Window, or nil if a slot needs a rule that reads all others.
func (p *planner) window(slots []taskSlot) (numbers []uint64) {
	ahead := batchesAhead * p.batchSize(len(slots), 0)
	for i := range slots {
		slot := &slots[i]
		overdue := tasks.OwesAnswer(slot.current) && !p.isAwaited(slot.current)
		postponed := slot.needsUpdate() && !slot.hasNewTask()
		switch {
		case overdue, slot.phase == startingFirst, postponed && p.lagsBehind(slot):
			return nil
		case postponed && ahead > 0:
			numbers = append(numbers, slot.number)
			ahead--
		case p.isAtRest(slot):
		case postponed:
			return nil // in the window, it could be replaced before slots with lower numbers
		default:
			numbers = append(numbers, slot.number)
		}
	}
	return numbers
}

// isAtRest reports whether a slot has one running task, and does not affect the next steps of the update.
func (p *planner) isAtRest(slot *taskSlot) bool {
	t := cmp.Or(slot.current, slot.old)
	if slot.change != nil || !tasks.Running(t) || t.GetDesiredState() != swarmv1.TaskState_RUNNING {
		return false
	}
	alone := !slices.ContainsFunc(slot.tasks, func(other *swarmv1.Task) bool { return other != t && tasks.Occupies(other) })
	hasFailed := slot.updated != nil && slot.updated != t
	return alone && !hasFailed && !p.isInFlight(slot) && !p.isOnProbation(slot)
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
