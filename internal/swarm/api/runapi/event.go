package runapi

import (
	"cmp"
	"fmt"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/oneoff"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// describe returns the state of the task of a one-off. A command that the swarm has stopped has failed, even if it
// has exited with 0.
func describe(v *store.View, taskID string) oneoff.Event {
	t := v.Tasks.Get(taskID)
	status, node := t.GetStatus(), v.Nodes.Get(t.GetNodeId())
	failed := func(format string, args ...any) oneoff.Event {
		return oneoff.Event{ExitCode: new(oneoff.ExitFailure), Aborted: true, Message: fmt.Sprintf(format, args...)}
	}
	switch {
	case tasks.EndedItself(t):
		event := exitOf(status)
		event.EndedAt = status.GetTimestamp().AsTime()
		return event
	case v.Services.Get(t.GetServiceId()) == nil:
		return failed("the command was removed from the swarm, and is being stopped")
	case tasks.Active(t) && tasks.Prepared(t):
		return oneoff.Event{Created: true, Message: extension.NoticeOf(status)}
	case tasks.Active(t) && tasks.WasAssigned(t):
		return oneoff.Event{Waiting: fmt.Sprintf("node %s gets the image and creates the container", localvolume.NodeOf(node))}
	case tasks.Active(t):
		return oneoff.Event{Waiting: cmp.Or(status.GetErr(), "the managers look for its node and its data")}
	case tasks.NodeDown(node) && status.GetState() < swarmv1.TaskState_READY:
		return failed("node %s is down, and the command has not started; run it again", localvolume.NodeOf(node))
	case tasks.NodeDown(node):
		return failed("the node of the command is down; what the command has done is unknown")
	case !tasks.NodeKeepsTasks(node):
		return failed("the command was stopped, because node %s is drained or shuts down", localvolume.NodeOf(node))
	case tasks.Wanted(t):
		return failed("the command was stopped: %s", cmp.Or(status.GetErr(), status.GetMessage()))
	}
	return failed("the command was stopped, because its data moves or its node was unavailable")
}

// exitOf returns the last event of a task that has ended by itself.
func exitOf(status *swarmv1.TaskStatus) oneoff.Event {
	if status.GetState() == swarmv1.TaskState_COMPLETE {
		return oneoff.Event{ExitCode: new(0)}
	}
	cause := extension.CauseOf(status)
	code := int(cause.GetExitCode())
	switch {
	case code != 0 && cause.GetKind() == swarmv1.Cause_EXITED && cause.GetSubject() == "":
		return oneoff.Event{ExitCode: &code}
	case code != 0:
		return oneoff.Event{ExitCode: &code, Message: status.GetErr()}
	}
	const cannotExecute, notFound = 126, 127 // as the engine records a failed start
	code = int(status.GetContainer().GetExitCode())
	if code != cannotExecute && code != notFound {
		code = oneoff.ExitFailure
	}
	return oneoff.Event{ExitCode: &code, Aborted: true, Message: status.GetErr()}
}
