package orchestrator

import (
	"math"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/schedule"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/tasks"
)

// reconcileJob reconciles the slots of a job. A slot is complete when one of its tasks has
// completed. It returns false if another run begins: all other steps depend on that.
func (p *planner) reconcileJob(slots []taskSlot) bool {
	if times := schedule.Of(p.service.GetSpec()); times != nil {
		if p.beginScheduledRun(times, slots) {
			p.plan.steps = nil
			return false
		}
		if p.service.GetJobStatus().GetLastExecution() == nil {
			return true // before the first run
		}
	}
	room := len(slots)
	if job := p.service.GetSpec().GetReplicatedJob(); job != nil {
		room = int(min(job.GetMaxConcurrent(), math.MaxInt))
	}
	for i := range slots {
		if slots[i].hasActiveTask() {
			room-- // negative if the limit was lowered: running tasks continue
		}
	}
	for i := range slots {
		slot := &slots[i]
		switch {
		case slot.isComplete():
			if slot.current.GetDesiredState() == swarmv1.TaskState_READY {
				p.shutdownTask(slot, slot.current) // the task that it was to replace has completed after all
			}
		case slot.hasActiveTask():
			p.reconcileSlot(slot)
		case room > 0:
			if p.reconcileSlot(slot); slot.hasNewTask() {
				room--
			}
		}
	}
	if p.needsMoreSlots && room > 0 {
		p.requeueAt(p.now)
	}
	return true
}

// beginScheduledRun begins the next run of a job if its time has come, and returns true then. The
// time of the last run is stored with the service, so that each run begins once, whichever manager
// leads.
func (p *planner) beginScheduledRun(times *schedule.Schedule, slots []taskSlot) bool {
	last := p.service.GetJobStatus().GetLastExecution()
	after := p.service.GetMeta().GetCreatedAt().AsTime()
	if last != nil {
		after = last.AsTime()
		for i := range slots {
			if !p.isOver(&slots[i]) && !times.Replace {
				return false // the job is reconciled again when its tasks end
			}
			for _, t := range slots[i].tasks {
				if end := stateSince(t); tasks.Ended(t) && end.After(after) && !times.Replace {
					after = end
				}
			}
		}
	}
	// After a leader with a wrong clock, the next run begins at once rather than never.
	wrong := after.After(p.now.Add(maxClockSkew))
	if next := times.Next(after, p.now); next.After(p.now) && !wrong {
		p.requeueAt(next)
		return false
	}
	p.plan.service = store.Copy(p.service)
	p.plan.service.JobStatus = &swarmv1.JobStatus{
		JobIteration:  &swarmv1.Version{Index: p.service.GetJobStatus().GetJobIteration().GetIndex() + 1},
		LastExecution: timestamppb.New(p.now),
	}
	return true
}

// isOver reports whether a slot of a job gets no further task: it is complete, has failed for good, or
// its node is not there.
func (p *planner) isOver(slot *taskSlot) bool {
	switch {
	case slot.isComplete(), slot.node != nil && isDown(slot.node):
		return true
	case slot.hasActiveTask():
		return false
	}
	return !slot.acceptsTasks() || slot.last != nil && !p.mayRestart(slot, slot.last)
}

func (slot *taskSlot) isComplete() bool {
	return slices.ContainsFunc(slot.tasks, func(t *swarmv1.Task) bool {
		return t.GetStatus().GetState() == swarmv1.TaskState_COMPLETE
	})
}

// stopPreviousRun stops a task of a previous run. Its result and logs are kept until
// prunePreviousRuns removes them.
func (p *planner) stopPreviousRun(t *swarmv1.Task) {
	switch {
	case !wasAssigned(t):
		p.removeTask(t)
		return
	case tasks.Wanted(t) && !tasks.Ended(t):
		p.addStep(&step{setDesiredState: []desiredState{{task: t, to: swarmv1.TaskState_SHUTDOWN}}})
	}
	p.previousRuns = append(p.previousRuns, t)
}

// prunePreviousRuns removes tasks of previous runs, oldest first, until no slot has more tasks than
// the history limit.
func (p *planner) prunePreviousRuns(slots []taskSlot) {
	if len(p.previousRuns) == 0 || p.historyLimit() < 0 {
		return
	}
	room := make(map[slotKey]int, len(slots))
	for i := range slots {
		room[slotKey{slots[i].number, slots[i].node.GetId()}] = p.historyLimit() - len(slots[i].tasks)
	}
	slices.SortFunc(p.previousRuns, byAge)
	for _, t := range slices.Backward(p.previousRuns) {
		at := p.slotKeyOf(t)
		if _, known := room[at]; !known && p.global && p.node(at.node) != nil {
			room[at] = p.historyLimit() // the node is drained, or no longer meets the constraints
		}
		if room[at]--; room[at] < 0 && p.isFinished(t) {
			p.addStep(&step{remove: []*swarmv1.Task{t}})
		}
	}
}
