package orchestrator

import (
	"iter"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/tasks"
	"github.com/skep/skep/internal/swarm/placement/constraint"
)

// snapshot is the input of reconcile.
type snapshot struct {
	now     time.Time
	cluster *swarmv1.Cluster // nil for defaults
	service *swarmv1.Service // nil if removed
	tasks   []*swarmv1.Task  // all tasks of the service, or of the slots in part
	part    *part            // nil for the whole service
	node    func(id string) *swarmv1.Node
	nodes   iter.Seq[*swarmv1.Node]
	// runningSince returns when a task started running that has ended since the last plan, by its
	// node's clock; zero if this manager has not seen it running.
	runningSince func(id string) time.Time
	// blocks is Config.Blocks for the view of this snapshot.
	blocks func(old, next *swarmv1.Task) bool
	// workspace is scratch memory. It can be reused as soon as reconcile has returned.
	workspace *workspace
}

// plan has the changes that move a service toward its spec.
type plan struct {
	// The changed service; nil if it does not change. It is stored before the steps.
	service *swarmv1.Service
	// Each step is applied entirely or not at all, and does not depend on the others. So if a
	// leader fails after a part of them, the next plan has the rest.
	steps []*step
	// When to reconcile the service again even if nothing changes; zero for never.
	requeueAt time.Time
	// watchesTaskStart is set if the service must be reconciled when one of its tasks starts
	// running or finds no node. Usually that is not needed, which saves a plan for each of a
	// hundred thousand tasks that start.
	watchesTaskStart bool
	// steady is set if the slots do not depend on each other after this plan: the service has all of
	// its replicas, and no update. The plan of a part is valid only then.
	steady bool
	// The slots that requeueAt may be for, if the service is steady.
	waiting []uint64
}

type step struct {
	create          *swarmv1.Task
	setDesiredState []desiredState
	remove          []*swarmv1.Task
}

// desiredState advances the desired state of a task, for example to running or shutdown.
type desiredState struct {
	task *swarmv1.Task
	to   swarmv1.TaskState
	// The task's end counts as a failure of the update; see indexUpdateFailed.
	updateFailed bool
}

// planner computes one plan.
type planner struct {
	snapshot
	plan plan

	job, global bool
	// The service needs more slots than one plan may add.
	needsMoreSlots bool
	constraints    constraint.Set
	// Slots in which a task still runs that the service no longer needs, such as after scaling down
	// or of a previous run of a job, and how long a new task waits for it to stop.
	stopping map[slotKey]time.Duration
	// Tasks of a job's previous runs.
	previousRuns []*swarmv1.Task
	// The fields that all new tasks share.
	template *swarmv1.Task
	// Caches whether tasks made from a spec are up to date.
	upToDate map[specKey]bool
	progress updateProgress
}

// reconcile computes the changes that move a service toward its spec. It is a pure function.
func reconcile(s snapshot) plan {
	p := &planner{snapshot: s}
	if s.service == nil {
		p.removeServiceTasks()
		return p.plan
	}
	p.job, p.global = tasks.IsJob(s.service), tasks.IsGlobal(s.service)
	// No node meets invalid constraints; the scheduler reports them.
	p.constraints, _ = constraint.Parse(s.service.GetSpec().GetTask().GetPlacement().GetConstraints())
	p.selectUpdateConfig()
	slots := p.groupBySlot()
	if p.job {
		if !p.reconcileJob(slots) {
			return p.plan
		}
		p.prunePreviousRuns(slots)
	} else if !p.reconcileService(slots) {
		return p.plan
	}
	for i := range slots {
		p.pruneHistory(&slots[i])
		p.addStep(slots[i].step)
		if p.plan.steady && !p.plan.requeueAt.IsZero() && slots[i].mayWait() {
			p.plan.waiting = append(p.plan.waiting, slots[i].number)
		}
	}
	return p.plan
}

// reconcileService reconciles a service that is not a job. It returns false if a rollback replaces
// the service's spec: all other steps depend on the new one.
func (p *planner) reconcileService(slots []taskSlot) bool {
	if p.evaluateUpdate(slots); p.plan.service != nil && p.plan.service.GetSpec() != p.service.GetSpec() {
		p.plan.steps = nil
		return false
	}
	for i := range slots {
		p.reconcileSlot(&slots[i])
	}
	p.updateSlots(slots)
	if p.needsMoreSlots {
		p.requeueAt(p.now)
	}
	return true
}

// removeServiceTasks removes the tasks of a removed service. Tasks without a service attach
// containers to networks; the component that created them ends them.
func (p *planner) removeServiceTasks() {
	for _, t := range p.tasks {
		if t.GetServiceId() != "" || t.GetDesiredState() == swarmv1.TaskState_REMOVE || t.GetStatus().GetState() == swarmv1.TaskState_ORPHANED {
			p.removeTask(t)
		}
	}
}

// removeTask removes a task without keeping it in the history.
func (p *planner) removeTask(t *swarmv1.Task) {
	switch {
	case !wasAssigned(t) || p.isFinished(t):
		p.addStep(&step{remove: []*swarmv1.Task{t}})
	case t.GetDesiredState() != swarmv1.TaskState_REMOVE:
		p.addStep(&step{setDesiredState: []desiredState{{task: t, to: swarmv1.TaskState_REMOVE}}})
	}
}

func (p *planner) addStep(s *step) {
	if s != nil {
		p.plan.steps = append(p.plan.steps, s)
	}
}

// requeueAt makes sure that the service is reconciled at that time or earlier.
func (p *planner) requeueAt(at time.Time) {
	if p.plan.requeueAt.IsZero() || at.Before(p.plan.requeueAt) {
		p.plan.requeueAt = at
	}
}

// maxClockSkew is the largest difference between the clocks of managers for which delays that began
// under another leader are kept. With a larger one they are cut short.
const maxClockSkew = time.Minute

// deadline returns the time d after from, or now if from is too far in the future: another leader
// with a wrong clock may have stored it.
func (p *planner) deadline(from time.Time, d time.Duration) time.Time {
	if from.After(p.now.Add(maxClockSkew)) {
		return p.now
	}
	return from.Add(d)
}

// newTask returns a new task for a slot.
func (p *planner) newTask(slot *taskSlot) *swarmv1.Task {
	if p.template == nil {
		p.template = tasks.New(p.cluster, p.service, 0, "", p.now)
	}
	return tasks.Like(p.template, slot.number, slot.node.GetId())
}

// wasAssigned reports whether a task has, or had, a node.
func wasAssigned(t *swarmv1.Task) bool { return t.GetStatus().GetState() >= swarmv1.TaskState_ASSIGNED }

// isFinished reports whether a task has ended, or its node was removed: no more status will come.
func (p *planner) isFinished(t *swarmv1.Task) bool {
	return tasks.Ended(t) || t.GetNodeId() != "" && p.node(t.GetNodeId()) == nil
}

// isUnreachable reports whether a task cannot be stopped now because its node is down.
func (p *planner) isUnreachable(t *swarmv1.Task) bool {
	return t.GetNodeId() != "" && isDown(p.node(t.GetNodeId()))
}

// mustMove reports whether a task must be replaced on another node: its node was removed, is down or
// is drained. Tasks of global services are replaced only if the node was removed.
func (p *planner) mustMove(t *swarmv1.Task) bool {
	if t.GetNodeId() == "" {
		return false
	}
	n := p.node(t.GetNodeId())
	return n == nil || !p.global && !keepsTasks(n)
}

func isDown(n *swarmv1.Node) bool {
	return n == nil || n.GetStatus().GetState() == swarmv1.NodeStatus_DOWN
}

func keepsTasks(n *swarmv1.Node) bool {
	return !isDown(n) && n.GetSpec().GetAvailability() != swarmv1.NodeSpec_DRAIN
}

func created(t *swarmv1.Task) time.Time { return t.GetMeta().GetCreatedAt().AsTime() }

// stateSince returns when the task entered its state: by the clock of the managers if that is
// known, else by the clock of its node.
func stateSince(t *swarmv1.Task) time.Time {
	if at := t.GetStatus().GetAppliedAt(); at != nil {
		return at.AsTime()
	}
	return t.GetStatus().GetTimestamp().AsTime()
}
