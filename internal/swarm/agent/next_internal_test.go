package agent

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

const (
	assigned  = swarmv1.TaskState_ASSIGNED
	accepted  = swarmv1.TaskState_ACCEPTED
	preparing = swarmv1.TaskState_PREPARING
	ready     = swarmv1.TaskState_READY
	starting  = swarmv1.TaskState_STARTING
	running   = swarmv1.TaskState_RUNNING
	complete  = swarmv1.TaskState_COMPLETE
	shutdown  = swarmv1.TaskState_SHUTDOWN
	failed    = swarmv1.TaskState_FAILED
	rejected  = swarmv1.TaskState_REJECTED
	removed   = swarmv1.TaskState_REMOVE
)

func TestNext(t *testing.T) {
	for name, row := range map[string]struct {
		at   taskProgress
		want step
	}{
		"a new task is prepared":                                 {taskProgress{state: assigned, desired: running, mayCreate: true}, stepPrepare},
		"a task that may not start yet is prepared too":          {taskProgress{state: accepted, desired: ready, mayCreate: true}, stepPrepare},
		"a prepared task waits until it may start":               {taskProgress{state: ready, desired: ready, mayCreate: true, prepared: true}, stepNone},
		"a prepared task starts once it may":                     {taskProgress{state: ready, desired: running, mayCreate: true, prepared: true}, stepStart},
		"a prepared job starts":                                  {taskProgress{state: ready, desired: complete, mayCreate: true, prepared: true}, stepStart},
		"a running task is watched":                              {taskProgress{state: running, desired: running, mayCreate: true, prepared: true}, stepWait},
		"a running task is watched before the first assignments": {taskProgress{state: running, desired: running}, stepWait},
		"no task is prepared before the first assignments":       {taskProgress{state: preparing, desired: running}, stepNone},
		"no task is started before the first assignments":        {taskProgress{state: starting, desired: running}, stepNone},
		"a restarted agent prepares a task again":                {taskProgress{state: starting, desired: running, mayCreate: true}, stepPrepare},
		"a task with the desired state shutdown is stopped":      {taskProgress{state: running, desired: shutdown, mayCreate: true}, stepStop},
		"also if it has not started":                             {taskProgress{state: assigned, desired: removed, mayCreate: true}, stepStop},
		"an ended task stays as it is":                           {taskProgress{state: complete, desired: running, mayCreate: true}, stepNone},
		"also if its desired state is shutdown":                  {taskProgress{state: failed, desired: shutdown, mayCreate: true}, stepNone},
		"also if it was never to run":                            {taskProgress{state: rejected, desired: running, mayCreate: true}, stepNone},
		"a task that has ended for the managers is stopped":      {taskProgress{state: running, desired: running, managerEnded: true}, stepStop},
		"once":                                {taskProgress{state: shutdown, desired: running, managerEnded: true, stopped: true}, stepNone},
		"an unassigned task is stopped first": {taskProgress{state: running, desired: running, unassigned: true}, stepStop},
		"an unassigned task is stopped in any state": {taskProgress{state: complete, desired: running, unassigned: true}, stepStop},
		"a stopped unassigned task is removed":       {taskProgress{state: shutdown, desired: running, unassigned: true, stopped: true}, stepRemove},
	} {
		if got := nextStep(row.at); got != row.want {
			t.Errorf("%s: got step %d, want %d", name, got, row.want)
		}
	}
}
