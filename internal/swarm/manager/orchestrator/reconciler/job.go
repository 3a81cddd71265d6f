package reconciler

import (
	"math"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/tasks"
	"github.com/skep/skep/internal/swarm/skeplabel"
)

// reconcileJob plans the slots of a job, unless it begins the job's next scheduled run.
func (p *planner) reconcileJob(slots []taskSlot) (newRun bool) {
	times := skeplabel.ScheduleOf(p.Service.GetSpec())
	if times != nil && p.isRunDue(times, slots) {
		p.beginRun()
		return true
	}
	if times == nil || p.Service.GetJobStatus().GetLastExecution() != nil {
		p.continueRun(slots)
	}
	p.prunePreviousRuns(slots)
	return false
}

// continueRun applies the rules of the slots, and starts no more tasks than the job's concurrency allows.
func (p *planner) continueRun(slots []taskSlot) {
	free := len(slots)
	if job := p.Service.GetSpec().GetReplicatedJob(); job != nil {
		free = int(min(job.GetMaxConcurrent(), math.MaxInt))
	}
	for i := range slots {
		if slots[i].hasActiveTask() {
			free-- // negative if the limit was lowered: running tasks continue
		}
	}
	for i := range slots {
		slot := &slots[i]
		if slot.hasActiveTask() || free > 0 {
			p.reconcileSlot(slot)
		}
		if slot.hasNewTask() {
			free--
		}
	}
	if p.needsMoreSlots && free > 0 {
		p.requeueAt(p.Now)
	}
}

// isRunDue reports whether the next scheduled run of a job should begin now.
func (p *planner) isRunDue(times *skeplabel.JobSchedule, slots []taskSlot) bool {
	after := p.Service.GetMeta().GetCreatedAt().AsTime()
	if last := p.Service.GetJobStatus().GetLastExecution(); last != nil {
		after = last.AsTime()
		if !times.Replace {
			end, over := p.runEnd(slots)
			if !over {
				return false // the job is reconciled again when its tasks end
			}
			after = later(after, end)
		}
	}
	if after.After(p.Now.Add(maxClockSkew)) {
		return true // stored by a leader with a wrong clock; waiting for it could take years
	}
	return !p.mustWaitUntil(times.Next(after, p.Now))
}

// runEnd returns when the last task of the current run ended, and false if the run is not over.
func (p *planner) runEnd(slots []taskSlot) (end time.Time, over bool) {
	for i := range slots {
		if !p.isOver(&slots[i]) {
			return time.Time{}, false
		}
		for _, t := range slots[i].tasks {
			if tasks.Ended(t) {
				end = later(end, stateSince(t))
			}
		}
	}
	return end, true
}

// isOver reports whether a job need not wait for a slot any longer.
func (p *planner) isOver(slot *taskSlot) bool {
	switch slot.phase {
	case complete, unavailable:
		return true
	case ended:
		return !p.mayRestart(slot, slot.last)
	}
	return p.global && tasks.NodeDown(slot.node)
}

// beginRun begins the next run. Its time is stored with the service, so that a new leader does not begin
// the same run again.
func (p *planner) beginRun() {
	p.plan.Service = swarmv1.Shallow(p.Service)
	p.plan.Service.JobStatus = &swarmv1.JobStatus{
		JobIteration:  &swarmv1.Version{Index: p.Service.GetJobStatus().GetJobIteration().GetIndex() + 1},
		LastExecution: timestamppb.New(p.Now),
	}
}

// stopPreviousRun stops a task of a previous run. Its result and logs stay until prunePreviousRuns
// deletes it.
func (p *planner) stopPreviousRun(t *swarmv1.Task) {
	if !tasks.WasAssigned(t) {
		p.discard(t)
		return
	}
	if tasks.Wanted(t) && !tasks.Ended(t) {
		p.add(&Change{Stop: []Stop{{Task: t}}})
	}
	p.previousRuns = append(p.previousRuns, t)
}

// completesSlot reports whether t is a job's task that has succeeded.
func (p *planner) completesSlot(t *swarmv1.Task) bool { return p.job && hasSucceeded(t) }
