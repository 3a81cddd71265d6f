package extension

import (
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Cause is why a task waits or has failed, or why a node is down.
type Cause uint8

// The causes. Those from NodesUnavailable to NoClusterVolumes are the scheduler's refusals.
const (
	UnknownCause Cause = iota

	NodesUnavailable
	InsufficientResources
	MissingPlugin
	NoRunOptions
	NoBoundPorts
	NoReadSocket
	ConstraintsNotMet
	NoClusterSocket
	UnsupportedPlatform
	HostPortInUse
	MaxReplicasPerNode
	NoClusterVolumes

	NoSuitableNode // without a known refusal, as in a swarm without nodes
	WaitsForService
	WaitsForVolume // until its node is back, or a user decides
	VolumeBusy     // it is being moved, or its previous writer is stopping
	PortPublished  // by another service
	NotHealthyYet  // see CheckFails

	Exited // see ExitCode
	OutOfMemory
	Unhealthy
	NoConnections // see TaskNotes.MustGetReady
	DiskFull
	PortAllocated // by another container
	AddressInUse  // by another program
	ImageMissing
	TagUnknown
	PullDenied
	PullUnauthorized
	PullRateLimited
	PullFailed
	BindSourceMissing
	MountFailed
	WrongArchitecture
	CommandNotFound
	CommandFailed
	SecretMissing
	NetworkFailed

	HeartbeatFailure

	NumCauses // the size of a table with an entry for each cause
)

// Reason is a group of causes. Reasons are label values of metrics, which alerts match;
// docs/reference/metrics.md explains each.
type Reason string

const (
	reasonNoNode    Reason = "no_node"
	reasonResources Reason = "resources"
	reasonWaiting   Reason = "waiting"
	reasonVolume    Reason = "volume"
	reasonPreparing Reason = "preparing"
	reasonStarting  Reason = "starting"
	reasonImage     Reason = "image"
	reasonPort      Reason = "port"
	reasonNetwork   Reason = "network"
	reasonMount     Reason = "mount"
	reasonCommand   Reason = "command"
	reasonExit      Reason = "exit"
	reasonMemory    Reason = "memory"
	reasonHealth    Reason = "health"
	reasonRejected  Reason = "rejected"
	reasonOther     Reason = "other"
)

// refusals are worded like Docker's messages, which users know.
var refusals = [...]string{
	NodesUnavailable:      "not available for new tasks",
	InsufficientResources: "insufficient resources",
	MissingPlugin:         "missing plugin",
	NoRunOptions:          "label skep.run not supported",
	NoBoundPorts:          "label skep.publish not supported",
	NoReadSocket:          "label skep.socket=read not supported",
	ConstraintsNotMet:     "scheduling constraints not satisfied",
	NoClusterSocket:       "no manager's socket for skep.socket=cluster",
	UnsupportedPlatform:   "unsupported platform",
	HostPortInUse:         "host-mode port already in use",
	MaxReplicasPerNode:    "max replicas per node limit exceed",
	NoClusterVolumes:      "cluster volumes not supported",
}

// failures has parts of the errors of agents, engines and registries, in lower case. The first match
// counts: errors about ports also mention networks, and errors about mounts the container's process.
var failures = []struct {
	phrase string
	cause  Cause
	reason Reason // "" if a later match decides
}{
	{phraseVolumeRefused, MountFailed, reasonMount},
	{"unhealthy container", Unhealthy, reasonHealth},
	{phraseNoConnections, NoConnections, reasonHealth},
	{"no space left on device", DiskFull, ""},
	{"port is already allocated", PortAllocated, reasonPort},
	{"address already in use", AddressInUse, reasonPort},
	{"no such image", ImageMissing, reasonImage},
	{"manifest unknown", TagUnknown, reasonImage},
	{"pull access denied", PullDenied, reasonImage},
	{"access to the resource is denied", PullDenied, reasonImage},
	{"unauthorized", PullUnauthorized, reasonImage},
	{"--with-registry-auth", PullUnauthorized, reasonImage}, // see LoginRefusedError
	{"toomanyrequests", PullRateLimited, reasonImage},
	{"pull rate limit", PullRateLimited, reasonImage},
	{"manifest", PullFailed, reasonImage},
	{phrasePull, PullFailed, reasonImage},
	{"failed to resolve reference", PullFailed, reasonImage},
	{"/v2/", PullFailed, reasonImage}, // a request to a registry
	{"bind source path does not exist", BindSourceMissing, reasonMount},
	{"mount config", MountFailed, reasonMount},
	{" mounting ", MountFailed, reasonMount},
	{"to mount ", MountFailed, reasonMount},
	{"volume plugin", MountFailed, reasonMount},
	{"exec format error", WrongArchitecture, reasonCommand},
	{"executable file not found", CommandNotFound, reasonCommand},
	{"container process", CommandFailed, reasonCommand},
	{"unable to find user", CommandFailed, reasonCommand},
	{"received the secret", SecretMissing, ""},
	{"unable to get secret", SecretMissing, ""},
	{"network", NetworkFailed, reasonNetwork},
	{MessageHeartbeatFailure, HeartbeatFailure, ""},
}

// Refusal returns the words for one of the scheduler's refusals; see NoSuitableNodeMessage.
func (c Cause) Refusal() string { return refusals[c] }

// MentionedIn reports whether a NoSuitableNodeMessage has this refusal, first or later.
func (c Cause) MentionedIn(message string) bool { return strings.Contains(message, c.Refusal()) }

// CauseOf returns the cause that the error of a task, or the message of a node, names.
func CauseOf(message string) Cause {
	if cause := pendingCause(message); cause != UnknownCause {
		return cause
	}
	cause, _ := failureCause(message)
	return cause
}

func pendingCause(message string) Cause {
	switch {
	case strings.HasPrefix(message, prefixCheckFails):
		return NotHealthyYet
	case strings.HasPrefix(message, prefixVolumeWait):
		return WaitsForVolume
	case strings.HasPrefix(message, prefixVolumeBusy):
		return VolumeBusy
	case strings.HasPrefix(message, prefixWaitsFor):
		return WaitsForService
	case strings.HasPrefix(message, prefixNoNode):
		return firstRefusal(message)
	case strings.Contains(message, phrasePublished):
		return PortPublished
	}
	return UnknownCause
}

// firstRefusal returns the refusal that comes first in a message, which is that of most nodes.
func firstRefusal(message string) Cause {
	first, position := NoSuitableNode, len(message)
	for cause := NodesUnavailable; cause <= NoClusterVolumes; cause++ {
		if i := strings.Index(message, cause.Refusal()); i >= 0 && i < position {
			first, position = cause, i
		}
	}
	return first
}

// failureCause returns the cause in the error of a failed task, and its reason if it has one.
func failureCause(message string) (Cause, Reason) {
	if strings.HasPrefix(message, prefixExit) {
		switch {
		case strings.Contains(message, "unhealthy"):
			return Unhealthy, reasonHealth
		case strings.Contains(message, "out of memory"):
			return OutOfMemory, reasonMemory
		}
		return Exited, reasonExit
	}
	first, lower := UnknownCause, strings.ToLower(message)
	for _, f := range failures {
		if !strings.Contains(lower, f.phrase) {
			continue
		}
		if first == UnknownCause {
			first = f.cause
		}
		if f.reason != "" {
			return first, f.reason
		}
	}
	return first, ""
}

// PendingReason returns why a task that should run does not run yet.
func PendingReason(s *swarmv1.TaskStatus) Reason {
	switch state := s.GetState(); {
	case state == swarmv1.TaskState_PREPARING:
		return reasonPreparing
	case state == swarmv1.TaskState_STARTING:
		return reasonStarting
	case state > swarmv1.TaskState_PENDING || s.GetErr() == "":
		return reasonWaiting
	}
	switch pendingCause(s.GetErr()) {
	case WaitsForService, VolumeBusy:
		return reasonWaiting
	case WaitsForVolume:
		return reasonVolume
	case PortPublished, HostPortInUse:
		return reasonPort
	case InsufficientResources:
		return reasonResources
	case UnknownCause: // all other errors of pending tasks are the allocator's
		return reasonNetwork
	}
	return reasonNoNode
}

// EndsByItself reports whether a pending task with this reason needs only time.
func (r Reason) EndsByItself() bool {
	return r == reasonWaiting || r == reasonPreparing || r == reasonStarting
}

// FailureReason returns why a task has failed.
func FailureReason(s *swarmv1.TaskStatus) Reason {
	_, reason := failureCause(s.GetErr())
	switch {
	case reason != "":
		return reason
	case s.GetState() == swarmv1.TaskState_REJECTED:
		return reasonRejected
	}
	return reasonOther
}
