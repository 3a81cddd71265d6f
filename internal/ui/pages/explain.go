package pages

import (
	"cmp"
	"fmt"

	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/ui/model"
)

// sentences explains each cause to users.
var sentences = [extension.NumCauses]string{
	extension.NodesUnavailable:      "All nodes are drained, paused or down.",
	extension.InsufficientResources: "No node has enough free CPU or memory for what the task reserves.",
	extension.MissingPlugin:         "No node has a plugin that the service needs.",
	extension.NoRunOptions:          "No node supports the label skep.run. Upgrade skep on the nodes.",
	extension.NoBoundPorts:          "The label skep.publish needs a node with skep 0.2.0 or later.",
	extension.NoReadSocket:          "The label skep.socket=read needs a node with skep 0.2.0 or later.",
	extension.ConstraintsNotMet:     "No node meets the placement constraints of the service.",
	extension.NoClusterSocket:       "The label skep.socket=cluster needs a manager with skep 0.2.0 or later.",
	extension.UnsupportedPlatform:   "The image is not made for the platform of any node.",
	extension.HostPortInUse:         "The port that the task publishes on its node is in use on every suitable node.",
	extension.MaxReplicasPerNode:    "Every suitable node has as many tasks of this service as it may have.",
	extension.NoClusterVolumes:      "The service mounts a cluster volume, which skep does not support.",
	extension.NoSuitableNode:        "No node can take the task now.",
	extension.WaitsForService:       "The task waits for another service.",
	extension.WaitsForVolume:        "The task waits for the data of its volume, instead of starting without it.",
	extension.VolumeBusy:            "The task starts as soon as its volume is free.",
	extension.PortPublished:         "Another service publishes the same port.",

	extension.Exited:            "The program ended with an error. Its logs should say why.",
	extension.OutOfMemory:       "The program was killed because it ran out of memory.",
	extension.NotHealthyYet:     "The container runs, but gets no requests until its health check passes.",
	extension.Unhealthy:         "The container was stopped because its health check kept failing.",
	extension.NoConnections:     "The task was stopped because it accepted no connections on its ports.",
	extension.DiskFull:          "The disk of the node is full.",
	extension.PortAllocated:     "Another container on the node uses the port.",
	extension.AddressInUse:      "Another program on the node uses the port.",
	extension.ImageMissing:      "The node cannot get the image. Check its name and tag, and whether nodes may pull it.",
	extension.TagUnknown:        "The registry has no image with this tag.",
	extension.PullDenied:        "The registry refuses the image. Check its name, and deploy with --with-registry-auth.",
	extension.PullUnauthorized:  "The registry refuses the image. Deploy with --with-registry-auth after docker login.",
	extension.PullRateLimited:   "The registry has had too many requests from this node. It will work again later.",
	extension.PullFailed:        "The node cannot pull the image.",
	extension.BindSourceMissing: "A directory that the task mounts does not exist on the node.",
	extension.MountFailed:       "A volume or directory cannot be mounted.",
	extension.WrongArchitecture: "The program in the image is made for another kind of processor.",
	extension.CommandNotFound:   "The command is not in the image.",
	extension.CommandFailed:     "The command cannot be started. Check the command, its user and its directory.",
	extension.SecretMissing:     "The task needs a secret that it cannot get.",
	extension.NetworkFailed:     "The task has a problem with a network.",
	extension.HeartbeatFailure:  "The managers hear nothing from the node: it is off, or the network is broken.",
}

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
func reasonOf(message string) reason {
	cause := extension.CauseOf(message)
	if code, ok := extension.ExitCode(message); ok && cause == extension.Exited {
		return reason{explainExit(code), message}
	}
	return reason{sentences[cause], message}
}

// explainNode returns a sentence for the message of a node, or "". All other causes are about tasks.
func explainNode(message string) string {
	if cause := extension.CauseOf(message); cause == extension.HeartbeatFailure {
		return sentences[cause]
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
		return reasonOf(t.Error)
	case t.Failed() && t.ExitCode != 0:
		return reason{explainExit(t.ExitCode), t.Message}
	case t.Failed():
		return reasonOf(t.Message)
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
