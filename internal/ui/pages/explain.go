package pages

import (
	"cmp"
	"fmt"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/ui/model"
)

// exits are sentences for exit codes with a common meaning.
var exits = map[int]string{
	1: "The program ended with an error. Its logs should say why.",
	2: "The program ended with an error, often because of wrong arguments. Its logs should say why.",

	125: "The container could not be started.",
	126: "The command cannot be executed.",
	127: "A command is not in the image.",
	134: "The program aborted itself. Its logs should say why.",
	137: "The program was killed: by a user, or because it ran out of memory.",
	139: "The program crashed with a memory error.",
	143: "The program was asked to stop, and did.",
}

// reasonOf returns the error of a task with its explanation, which is "" if the cause is unknown.
func reasonOf(cause *swarmv1.Cause, message string) reason {
	if cause.GetKind() == swarmv1.Cause_EXITED {
		return reason{explainExit(int(cause.GetExitCode())), message}
	}
	return reason{extension.Explain(cause.MainKind()), message}
}

// explainNode returns a sentence for the message of a node, or "".
func explainNode(n *model.Node) string {
	if n.Silent {
		return "The managers hear nothing from the node: it is off, or the network is broken."
	}
	return ""
}

func explainExit(code int) string {
	return cmp.Or(exits[code], fmt.Sprintf("The program ended with the error %d. Its logs should say why.", code))
}

// reason is why a task does not run: a sentence, and the original message.
type reason struct{ Sentence, Message string }

// otherImage explains the notice of a task about its image.
const otherImage = "The node's own image is used, which may differ from the one that the service names."

// dataAtRisk explains the notice of a task about its data.
const dataAtRisk = "Some data does not pass from one task to the next."

// why returns why a task is pending or failed, or a notice about it. Both texts are empty if nothing is wrong.
func why(t *model.Task) reason {
	switch {
	case t.Lost():
		return reason{Sentence: "Its node is down, so it is unknown whether the task still runs."}
	case t.Stopped:
		return reason{Sentence: "The task was stopped with Restart on this page."}
	case t.HasDataNotice() && !t.Failed():
		return reason{dataAtRisk, t.Error}
	case t.HasImageNotice() && !t.Failed():
		return reason{otherImage, t.Error}
	case t.Running():
		return reason{}
	case t.Error != "" && !t.HasNotice():
		return reasonOf(t.Cause, t.Error)
	case t.Failed() && t.ExitCode != 0:
		return reason{explainExit(t.ExitCode), t.Message}
	case t.Failed():
		return reasonOf(t.Cause, t.Message)
	case !t.Ended() && (t.Desired == "shutdown" || t.Desired == "remove"):
		return reason{Sentence: "The task is no longer needed, and will not start."}
	}
	return reason{Sentence: waiting[t.State]} // without an error, the message only repeats the state
}

// waiting says what happens in states that a task leaves by itself.
var waiting = map[string]string{
	"new":       "The task gets its network addresses.",
	"pending":   "The task waits for a node.",
	"assigned":  "The node has not accepted the task yet.",
	"accepted":  "The node is about to prepare the task.",
	"preparing": "The node pulls the image and creates the container.",
	"ready":     "The task is prepared. It starts when its restart delay is over, or the task before it has stopped.",
	"starting":  "The container starts, or its health check has not succeeded yet.",
}
