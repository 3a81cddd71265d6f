package agent

import swarmv1 "github.com/skep/skep/api/swarm/v1"

// step is the next operation on a task.
type step uint8

const (
	stepNone step = iota // nothing to do until something changes
	stepPrepare
	stepAwaitWriters // of other nodes; see awaitForeignWriters
	stepStart
	stepWait
	stepStop
	stepRemove
)

// taskProgress is the input of nextStep.
type taskProgress struct {
	state   swarmv1.TaskState // as last reported by the node
	desired swarmv1.TaskState
	// unassigned: the managers removed the task from this node; nothing of it is to be left.
	unassigned bool
	// managerEnded: for the managers the task has ended, whatever its state is here.
	managerEnded bool
	// mayCreate: containers may be created for the task. This is false until a manager has sent
	// the assignments: the node's task database may be outdated, so that only running tasks go
	// on.
	mayCreate bool
	prepared  bool // since the agent has started: secrets are only in memory
	stopped   bool
	// checkWriters: a task of another node may still write to the prepared task's volumes.
	checkWriters bool
	// halted: the machine shuts down, and no longer waits for the managers.
	halted bool
}

// nextStep returns the next operation on a task.
func nextStep(p taskProgress) step {
	switch {
	case (p.unassigned || p.managerEnded) && !p.stopped:
		return stepStop
	case p.unassigned:
		return stepRemove
	case p.state > swarmv1.TaskState_RUNNING:
		return stepNone
	case p.desired > swarmv1.TaskState_COMPLETE, p.halted && p.state >= swarmv1.TaskState_STARTING:
		return stepStop
	case p.state == swarmv1.TaskState_RUNNING:
		return stepWait
	case !p.mayCreate, p.halted:
		return stepNone
	case !p.prepared && p.desired >= swarmv1.TaskState_READY:
		return stepPrepare
	case p.checkWriters && p.desired > swarmv1.TaskState_READY:
		return stepAwaitWriters
	case p.prepared && p.desired > swarmv1.TaskState_READY:
		return stepStart
	}
	return stepNone
}
