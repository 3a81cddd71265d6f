package reconciler

import (
	"cmp"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// maxNewSlots limits the slots that one plan adds, so that a mistyped number of replicas does not
// exhaust the memory.
const maxNewSlots = 20_000

// slotKey identifies a slot of a service.
type slotKey struct {
	number uint64
	node   string // global services only
}

func (p *planner) slotKeyOf(t *swarmv1.Task) slotKey {
	if p.global {
		return slotKey{node: t.GetNodeId()}
	}
	return slotKey{number: t.GetSlot()}
}

// groupBySlot returns the slots that the service should have, each with its phase. It stops the tasks
// that belong to none of them.
func (p *planner) groupBySlot() []taskSlot {
	kept := make([]*swarmv1.Task, 0, len(p.Tasks))
	for _, t := range p.Tasks {
		switch {
		case isDiscarded(t):
			p.discard(t)
			p.markStopping(t)
		case p.job && !tasks.InRun(p.Service, t):
			p.stopPreviousRun(t)
			p.markStopping(t)
		default:
			kept = append(kept, t)
		}
	}
	if p.global {
		return p.nodeSlots(kept)
	}
	return p.numberedSlots(kept)
}

// markStopping makes a new task in the slot of t wait until t has stopped. This includes a task without
// a node, because the scheduler may assign it before the plan is applied.
func (p *planner) markStopping(t *swarmv1.Task) {
	if !p.isWorthWaitingFor(t) {
		return
	}
	if p.stopping == nil {
		p.stopping, p.discardedAt = make(map[slotKey]time.Duration), make(map[string]time.Time)
	}
	p.discardedAt[t.GetId()] = t.GetMeta().GetUpdatedAt().AsTime()
	key := p.slotKeyOf(t)
	p.stopping[key] = max(p.stopping[key], stopTimeout(t))
}

// numberedSlots returns the slots of a replicated service or job.
func (p *planner) numberedSlots(kept []*swarmv1.Task) []taskSlot {
	first, want := uint64(1), p.Service.GetSpec().GetReplicated().GetReplicas()
	if p.job {
		// Clients expect the slots of jobs to start at 0.
		first, want = 0, p.Service.GetSpec().GetReplicatedJob().GetTotalCompletions()
	}
	slots := make([]taskSlot, 0, min(want, uint64(len(kept))+maxNewSlots))
	slices.SortFunc(kept, func(a, b *swarmv1.Task) int {
		if a.GetSlot() != b.GetSlot() {
			return cmp.Compare(a.GetSlot(), b.GetSlot())
		}
		return byAge(a, b)
	})
	for rest := kept; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].GetSlot() == rest[0].GetSlot() {
			n++
		}
		slots = append(slots, taskSlot{number: rest[0].GetSlot(), tasks: rest[:n:n]})
		p.classify(&slots[len(slots)-1])
		rest = rest[n:]
	}
	if uint64(len(slots)) > want {
		return p.scaleDown(slots, int(want))
	}
	return p.scaleUp(slots, first, want)
}

// scaleUp appends empty slots until there are want, but at most maxNewSlots. It uses the lowest free numbers
// that are >= next. slots must be sorted by number.
func (p *planner) scaleUp(slots []taskSlot, next, want uint64) []taskSlot {
	limit := min(want, uint64(len(slots))+maxNewSlots)
	p.needsMoreSlots = limit < want
	for taken := slots; uint64(len(slots)) < limit; next++ {
		if len(taken) > 0 && taken[0].number == next {
			taken = taken[1:]
			continue
		}
		slots = append(slots, taskSlot{number: next, phase: empty})
	}
	return slots
}

// scaleDown removes surplus slots, which must be sorted by number. If slots have an identity, the highest
// numbers go, so that scaling up again brings back the same replicas.
func (p *planner) scaleDown(slots []taskSlot, want int) []taskSlot {
	if localvolume.SlotsHaveIdentity(p.Service) {
		for _, slot := range slots[want:] {
			for _, t := range slot.tasks {
				p.discard(t)
			}
		}
		return slots[:want]
	}
	return p.removeLeastUseful(slots, want)
}

// removeLeastUseful removes surplus slots: first the idlest ones, then those on the nodes with the
// most tasks of the service.
func (p *planner) removeLeastUseful(slots []taskSlot, want int) []taskSlot {
	order := make([]rankedSlot, len(slots)) // the first ones stay
	for i := range slots {
		slot := &slots[i]
		order[i] = rankedSlot{slot: slot, idleness: p.idleness(slot)}
		if slot.hasActiveTask() {
			order[i].node = p.Nodes.Get(cmp.Or(slot.current, slot.old).GetNodeId())
		}
	}
	slices.SortStableFunc(order, func(a, b rankedSlot) int { return cmp.Compare(a.idleness, b.idleness) })
	interleave(order, (*swarmv1.Node).GetId)
	preferences := p.Service.GetSpec().GetTask().GetPlacement().GetPreferences()
	for _, preference := range slices.Backward(preferences) {
		if label := constraint.Label(preference.GetSpread().GetSpreadDescriptor()); label != nil {
			interleave(order, label)
		}
	}
	keepsReadyOld := slices.ContainsFunc(order[:want], func(r rankedSlot) bool { return tasks.Ready(r.slot.old) })
	for _, r := range order[want:] {
		if keepsReadyOld && p.decidesUpdate(r.slot) {
			continue
		}
		for _, t := range r.slot.tasks {
			p.discard(t)
		}
		r.slot.tasks = nil
	}
	return slices.DeleteFunc(slots, func(slot taskSlot) bool { return slot.tasks == nil })
}

// decidesUpdate reports whether a slot is about to show whether the update's new version works. If it were removed now,
// the update would try that version again on a replica that is ready.
func (p *planner) decidesUpdate(slot *taskSlot) bool {
	if p.update.stage != inProgress || p.update.toleratesFailures() || tasks.Serves(slot.old) {
		return false
	}
	return slot.failed != nil || slot.verdict == gettingReady || slot.verdict == overdue
}

// rankedSlot is a candidate for removal.
type rankedSlot struct {
	slot     *taskSlot
	node     *swarmv1.Node
	idleness int
	position int // within its group; see interleave
}

// idleness ranks a slot by how little it does for its service: 0 if it has a task that serves.
func (p *planner) idleness(slot *taskSlot) int {
	hasFailedVersion := p.update.stage == paused && slot.old == nil
	switch {
	case (tasks.Serves(slot.current) || tasks.Serves(slot.old)) && !hasFailedVersion:
		return 0
	case slot.hasRunningTask():
		return 1
	case slot.hasActiveTask():
		return 2
	}
	return 3
}

// interleave orders slots of equal idleness round-robin over groups of nodes: the first slot of each group,
// then the second, and so on. The sort is stable, so a call by node followed by a call by zone balances both
// zones and the nodes in each zone.
func interleave(order []rankedSlot, groupOf func(*swarmv1.Node) string) {
	count := make(map[string]int)
	for i := range order {
		group := groupOf(order[i].node)
		order[i].position = count[group]
		count[group]++
	}
	slices.SortStableFunc(order, func(a, b rankedSlot) int {
		return cmp.Or(cmp.Compare(a.idleness, b.idleness), cmp.Compare(a.position, b.position))
	})
}

// nodeSlots returns the slots of a global service or job: one for each node that is not drained and meets
// the constraints. A node that is down keeps its slot, because its task may still be running.
func (p *planner) nodeSlots(kept []*swarmv1.Task) []taskSlot {
	onNode := func(t *swarmv1.Task, id string) int { return cmp.Compare(t.GetNodeId(), id) }
	slices.SortFunc(kept, func(a, b *swarmv1.Task) int { return cmp.Or(onNode(a, b.GetNodeId()), byAge(a, b)) })
	var slots []taskSlot
	for n := range p.Nodes.All() {
		begin, _ := slices.BinarySearchFunc(kept, n.GetId(), onNode)
		end := begin
		for end < len(kept) && kept[end].GetNodeId() == n.GetId() {
			end++
		}
		slot := taskSlot{node: n, tasks: kept[begin:end:end]}
		if tasks.Availability(n) == swarmv1.NodeSpec_DRAIN || !p.constraints.Match(n) {
			p.vacate(&slot)
			continue
		}
		p.classify(&slot)
		slots = append(slots, slot)
	}
	for _, t := range kept {
		if p.Nodes.Get(t.GetNodeId()) == nil {
			p.discard(t)
		}
	}
	return slots
}

// vacate stops the tasks on a node that a global service no longer uses.
func (p *planner) vacate(slot *taskSlot) {
	for _, t := range slot.tasks {
		switch {
		case !tasks.Wanted(t), p.completesSlot(t):
		case p.awaitsReplicas(slot.node, t):
			p.requeueAt(p.Now.Add(recheckDrain))
		default:
			p.stop(slot, t)
		}
	}
	p.pruneHistory(slot)
	p.add(slot.change)
}
