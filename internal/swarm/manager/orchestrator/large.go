package orchestrator

import (
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/tasks"
)

// part is the slots of a steady service that need a plan; see plan.steady. Replacing a failed task then
// costs the same in a service of any size.
type part struct {
	service  *swarmv1.Service // as it was at the last plan of all slots
	allTasks int              // the number of its tasks then
	slots    map[uint64]bool
}

// nextPart returns the part that the next plan needs if nothing else changes, or nil if that needs
// the whole service.
func nextPart(s snapshot, p plan) *part {
	if !p.steady {
		return nil
	}
	next := &part{service: s.service, allTasks: len(s.tasks), slots: make(map[uint64]bool, len(p.waiting))}
	if s.part != nil {
		next.allTasks = s.part.allTasks
	} else {
		next.allTasks = max(next.allTasks, int(s.service.GetSpec().GetReplicated().GetReplicas())) // p may create them
	}
	for _, slot := range p.waiting {
		next.slots[slot] = true
	}
	return next
}

// mayWait reports whether the slot may need a plan later although none of its tasks changes.
func (slot *taskSlot) mayWait() bool {
	return slot.current.GetDesiredState() != swarmv1.TaskState_RUNNING ||
		slices.ContainsFunc(slot.tasks, func(t *swarmv1.Task) bool { return t != slot.current && tasks.Wanted(t) })
}
