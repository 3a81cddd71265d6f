package orchestrator

import (
	"cmp"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/tasks"
)

// taskSlot is a position of a service that has one task at a time: a numbered slot, or a node of a
// global service.
type taskSlot struct {
	number uint64
	node   *swarmv1.Node // global services only
	// All present and past tasks of the slot, oldest first, except those that are removed as soon
	// as they have ended.
	tasks []*swarmv1.Task

	// The active tasks, running or about to: one of the service's current spec, and one of an
	// earlier spec. Both are set while an update starts the new task first.
	current, old *swarmv1.Task
	// The last task, if neither is set.
	last *swarmv1.Task
	// The task by which the current update is evaluated; see evaluateUpdate.
	updated *swarmv1.Task
	// This slot counts towards the update's parallelism.
	updating bool

	// What the plan changes in this slot; nil for nothing, as in nearly all slots.
	step *step
}

// groupBySlot sorts the service's tasks into slots, adds missing slots, and removes surplus ones.
func (p *planner) groupBySlot() []taskSlot {
	kept := slices.Grow(p.workspace.kept[:0], len(p.tasks))
	for _, t := range p.tasks {
		switch {
		case t.GetDesiredState() == swarmv1.TaskState_REMOVE:
			p.removeTask(t)
			p.waitForStop(t)
		case p.job && !tasks.InRun(p.service, t):
			p.stopPreviousRun(t)
			p.waitForStop(t)
		default:
			kept = append(kept, t)
		}
	}
	p.workspace.kept = kept
	if p.global {
		return p.nodeSlots(kept)
	}
	return p.numberedSlots(kept)
}

// waitForStop delays new tasks until t, which the service no longer needs, has stopped.
func (p *planner) waitForStop(t *swarmv1.Task) {
	// An unassigned task may be assigned before the plan is applied.
	if p.isFinished(t) || p.isUnreachable(t) {
		return
	}
	if p.stopping == nil {
		p.stopping = make(map[slotKey]time.Duration)
	}
	p.stopping[p.slotKeyOf(t)] = max(p.stopping[p.slotKeyOf(t)], stopTimeout(t))
}

// slotKey identifies a slot of a service.
type slotKey struct {
	slot uint64
	node string // global services only
}

func (p *planner) slotKeyOf(t *swarmv1.Task) slotKey {
	if p.global {
		return slotKey{node: t.GetNodeId()}
	}
	return slotKey{slot: t.GetSlot()}
}

// maxNewSlots limits the empty slots that one plan adds, so that a mistyped number of replicas does
// not take all memory at once.
const maxNewSlots = 20_000

func (p *planner) numberedSlots(kept []*swarmv1.Task) []taskSlot {
	kept = p.workspace.bySlot(kept)
	next, want, more := uint64(1), p.service.GetSpec().GetReplicated().GetReplicas(), uint64(maxNewSlots)
	if p.job {
		next, want = 0, p.service.GetSpec().GetReplicatedJob().GetTotalCompletions() // clients expect the slots of jobs to start at 0
	}
	if p.part != nil {
		more = 0
	}
	slots := slices.Grow(p.workspace.slots[:0], int(min(want, uint64(len(kept))+more)))
	defer func() { p.workspace.slots = slots }()
	for rest := kept; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].GetSlot() == rest[0].GetSlot() {
			n++
		}
		slots = append(slots, taskSlot{number: rest[0].GetSlot(), tasks: rest[:n:n]})
		p.findActiveTasks(&slots[len(slots)-1])
		rest = rest[n:]
	}
	if p.part != nil {
		p.needsMoreSlots = len(slots) < len(p.part.slots) // only all slots show whether an empty one is needed
		return slots
	}
	if uint64(len(slots)) > want {
		return p.scaleDown(slots, int(want))
	}
	for taken := slots; uint64(len(slots)) < want; next++ {
		if more == 0 {
			p.needsMoreSlots = true
			break
		}
		if len(taken) > 0 && taken[0].number == next {
			taken = taken[1:]
			continue
		}
		slots = append(slots, taskSlot{number: next})
		more--
	}
	return slots
}

func (p *planner) nodeSlots(kept []*swarmv1.Task) []taskSlot {
	slices.SortFunc(kept, func(a, b *swarmv1.Task) int {
		if a.GetNodeId() != b.GetNodeId() {
			return cmp.Compare(a.GetNodeId(), b.GetNodeId())
		}
		return byAge(a, b)
	})
	var slots []taskSlot
	for n := range p.nodes {
		at, _ := slices.BinarySearchFunc(kept, n.GetId(), func(t *swarmv1.Task, id string) int { return cmp.Compare(t.GetNodeId(), id) })
		end := at
		for end < len(kept) && kept[end].GetNodeId() == n.GetId() {
			end++
		}
		slot := taskSlot{node: n, tasks: kept[at:end:end]}
		if !p.isEligible(n) {
			p.shutdownSlot(&slot)
			continue
		}
		p.findActiveTasks(&slot)
		slots = append(slots, slot)
	}
	for _, t := range kept {
		if p.node(t.GetNodeId()) == nil {
			p.removeTask(t)
		}
	}
	return slots
}

// isEligible reports whether a global service should have a task on a node. Tasks stay on a node
// that is down: they cannot be replaced elsewhere, and if only the network has failed, they still
// run when the node is back.
func (p *planner) isEligible(n *swarmv1.Node) bool {
	return n.GetSpec().GetAvailability() != swarmv1.NodeSpec_DRAIN && p.constraints.Match(n)
}

// shutdownSlot stops the tasks on a node that a global service no longer uses.
func (p *planner) shutdownSlot(slot *taskSlot) {
	for _, t := range slot.tasks {
		if tasks.Wanted(t) && !(p.job && t.GetStatus().GetState() == swarmv1.TaskState_COMPLETE) {
			p.shutdownTask(slot, t)
		}
	}
	p.pruneHistory(slot)
	p.addStep(slot.step)
}

// acceptsTasks reports whether a slot may get new tasks now. Numbered slots always may: the
// scheduler chooses a node.
func (slot *taskSlot) acceptsTasks() bool {
	return slot.node == nil || !isDown(slot.node) && slot.node.GetSpec().GetAvailability() == swarmv1.NodeSpec_ACTIVE
}

// findActiveTasks sets the slot's current, old and last task.
func (p *planner) findActiveTasks(slot *taskSlot) {
	for _, t := range slot.tasks {
		if !tasks.Wanted(t) {
			if slot.last == nil || !tasks.Wanted(slot.last) {
				slot.last = t
			}
			continue
		}
		switch {
		case tasks.Ended(t) || p.mustMove(t):
			slot.last = t
		case p.isCurrent(t):
			slot.current = p.closerToRunning(slot.current, t)
		default:
			slot.old = p.closerToRunning(slot.old, t)
		}
	}
}

// closerToRunning returns the task in the later state. If both are in the same state it returns b,
// which is newer, except when both are running and b is not ready.
func (p *planner) closerToRunning(a, b *swarmv1.Task) *swarmv1.Task {
	if a == nil || b.GetStatus().GetState() > a.GetStatus().GetState() ||
		b.GetStatus().GetState() == a.GetStatus().GetState() && (!isRunning(b) || p.isReady(b)) {
		return b
	}
	return a
}

// mutableStep returns the slot's step, and creates it if there is none.
func (slot *taskSlot) mutableStep() *step {
	if slot.step == nil {
		slot.step = &step{}
	}
	return slot.step
}

// hasNewTask reports whether the plan creates a task in this slot.
func (slot *taskSlot) hasNewTask() bool { return slot.step != nil && slot.step.create != nil }

func (slot *taskSlot) hasActiveTask() bool { return slot.current != nil || slot.old != nil }

func (slot *taskSlot) hasRunningTask() bool { return isRunning(slot.current) || isRunning(slot.old) }

func isRunning(t *swarmv1.Task) bool {
	return t.GetStatus().GetState() == swarmv1.TaskState_RUNNING
}

// specKey has the parts of a task that determine whether it is up to date. Many tasks share them.
type specKey struct {
	spec     *swarmv1.TaskSpec
	endpoint *swarmv1.Endpoint
	service  *swarmv1.Annotations
	prepared bool
}

// isCurrent reports whether a task matches the service's current spec.
func (p *planner) isCurrent(t *swarmv1.Task) bool {
	if p.job {
		return true
	}
	if v := t.GetSpecVersion(); v != nil && v.GetIndex() == p.service.GetSpecVersion().GetIndex() {
		return true
	}
	key := specKey{t.GetSpec(), t.GetEndpoint(), t.GetServiceAnnotations(), tasks.Prepared(t)}
	current, known := p.upToDate[key]
	if !known {
		if p.upToDate == nil {
			p.upToDate = make(map[specKey]bool)
		}
		current = tasks.UpToDate(p.service, t)
		p.upToDate[key] = current
	}
	return current && (t.GetNodeId() == "" || p.global || p.isAllowedOnNode(t))
}

// isAllowedOnNode reports whether the task's node meets the service's constraints. If an update
// changes only constraints, tasks on nodes that meet them are not replaced.
func (p *planner) isAllowedOnNode(t *swarmv1.Task) bool {
	n := p.node(t.GetNodeId())
	return n == nil || p.constraints.Match(n)
}
