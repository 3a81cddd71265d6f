package orchestrator

import (
	"cmp"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/placement/constraint"
)

// scaleDown removes surplus slots: first those without a running task, then those whose removal
// keeps the remaining tasks spread best.
func (p *planner) scaleDown(slots []taskSlot, want int) []taskSlot {
	order := make([]rankedSlot, len(slots))
	for i := range slots {
		order[i].slot = &slots[i]
		if t := cmp.Or(slots[i].current, slots[i].old); t != nil {
			order[i].node = p.node(t.GetNodeId())
		}
		if !slots[i].hasRunningTask() {
			order[i].idle = 1
		}
		if !slots[i].hasActiveTask() {
			order[i].idle = 2
		}
	}
	slices.SortStableFunc(order, func(a, b rankedSlot) int { return cmp.Compare(a.idle, b.idle) })
	rankWithinGroup(order, func(n *swarmv1.Node) string { return n.GetId() })
	preferences := p.service.GetSpec().GetTask().GetPlacement().GetPreferences()
	for _, preference := range slices.Backward(preferences) {
		if label := constraint.Label(preference.GetSpread().GetSpreadDescriptor()); label != nil {
			rankWithinGroup(order, label)
		}
	}
	for _, r := range order[want:] {
		for _, t := range r.slot.tasks {
			p.removeTask(t)
		}
		r.slot.tasks = nil
	}
	return slices.DeleteFunc(slots, func(slot taskSlot) bool { return slot.tasks == nil })
}

// rankedSlot is a candidate for removal.
type rankedSlot struct {
	slot *taskSlot
	node *swarmv1.Node
	idle int // 0 for a running task, 1 for a starting one, 2 for none
}

// rankWithinGroup sorts slots by their position within their node or group of nodes: first the
// first slot of each group, then the second of each, and so on. The sort is stable, so ranking by
// node and then by ever larger groups keeps every level balanced.
func rankWithinGroup(order []rankedSlot, group func(*swarmv1.Node) string) {
	type numbered struct {
		rankedSlot
		nth int
	}
	count := make(map[string]int)
	all := make([]numbered, len(order))
	for i, r := range order {
		g := group(r.node)
		all[i] = numbered{r, count[g]}
		count[g]++
	}
	slices.SortStableFunc(all, func(a, b numbered) int {
		return cmp.Or(cmp.Compare(a.idle, b.idle), cmp.Compare(a.nth, b.nth))
	})
	for i := range all {
		order[i] = all[i].rankedSlot
	}
}
