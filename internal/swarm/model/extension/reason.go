package extension

import swarmv1 "github.com/skep/skep/api/swarm/v1"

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

// PendingReason returns why a task that should run does not run yet.
func PendingReason(s *swarmv1.TaskStatus) Reason {
	switch state := s.GetState(); {
	case state == swarmv1.TaskState_PREPARING:
		return reasonPreparing
	case state == swarmv1.TaskState_STARTING:
		return reasonStarting
	case state > swarmv1.TaskState_PENDING:
		return reasonWaiting
	}
	switch CauseOf(s).MainKind() {
	case swarmv1.Cause_NONE, swarmv1.Cause_WAITS_FOR_SERVICE, swarmv1.Cause_WAITS_FOR_NODE, swarmv1.Cause_VOLUME_BUSY:
		return reasonWaiting
	case swarmv1.Cause_WAITS_FOR_VOLUME:
		return reasonVolume
	case swarmv1.Cause_PORT_PUBLISHED, swarmv1.Cause_HOST_PORT_IN_USE:
		return reasonPort
	case swarmv1.Cause_INSUFFICIENT_RESOURCES:
		return reasonResources
	case swarmv1.Cause_NETWORK_FULL, swarmv1.Cause_ADDRESS_TAKEN, swarmv1.Cause_NETWORK_FAILED, swarmv1.Cause_OTHER:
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
	cause := CauseOf(s)
	for _, p := range nodePatterns {
		if p.kind == cause.GetKind() && p.reason != "" {
			return p.reason
		}
	}
	switch {
	case cause.GetExitCode() != 0:
		return reasonExit
	case s.GetState() == swarmv1.TaskState_REJECTED:
		return reasonRejected
	}
	return reasonOther
}
