package extension

import (
	"encoding/json"
	"hash/crc32"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// CauseOf returns why a task waits or has failed, or nil. The caller must not change the result.
//
// Older releases and Docker's managers store no cause. An older leader may also change the text of a status and keep
// the cause, as a field that it does not know. So a stored cause counts only together with the text that it was
// stored for. In all other cases the text is classified.
func CauseOf(s *swarmv1.TaskStatus) *swarmv1.Cause {
	if s.GetCause() != nil && s.GetCauseChecksum() == textChecksum(s) {
		return s.GetCause()
	}
	return classify(s.GetState(), s.GetMessage(), s.GetErr())
}

// SetCause sets the cause of a status that has its final text. cause may be nil.
func SetCause(s *swarmv1.TaskStatus, cause *swarmv1.Cause) {
	s.Cause, s.CauseChecksum = cause, 0
	if cause != nil {
		s.CauseChecksum = textChecksum(s)
	}
}

func textChecksum(s *swarmv1.TaskStatus) uint32 {
	return crc32.ChecksumIEEE([]byte(s.GetMessage() + s.GetErr()))
}

// SetReportedCause sets the cause of a status that a node reports for the stored task t.
//
// Nodes are not trusted. A cause in the report is discarded, and no text gives a kind that only managers find. A node
// that repeats the stored status keeps its cause.
func SetReportedCause(s *swarmv1.TaskStatus, t *swarmv1.Task) {
	if stored := t.GetStatus(); s.GetState() == stored.GetState() && SameText(s, stored) {
		SetCause(s, CauseOf(stored))
		return
	}
	SetCause(s, classifyReport(s.GetState(), s.GetMessage(), s.GetErr()))
	if s.GetCause() != nil && FailureReason(s) == reasonImage {
		s.Cause.Subject = t.GetSpec().GetContainer().GetImage()
	}
}

// Task is a task in the Docker API of skep.
type Task struct {
	swarm.Task
	// Cause is why the task waits or has failed, or nil.
	Cause *swarmv1.Cause `json:",omitempty"`
}

// UnmarshalJSON classifies the text of a task without a cause, as Docker's swarm mode sends it.
func (t *Task) UnmarshalJSON(data []byte) error {
	type withoutMethods Task
	err := json.Unmarshal(data, (*withoutMethods)(t))
	if t.Cause == nil {
		*t = Classified(t.Task)
	}
	return err
}

// Classified returns a task with the cause that its text names.
func Classified(t swarm.Task) Task {
	state := swarmv1.TaskState_value[strings.ToUpper(string(t.Status.State))]
	return Task{t, classify(swarmv1.TaskState(state), t.Status.Message, t.Status.Err)}
}

// Evicted reports whether the scheduler has rejected a task because it cannot stay on its node. This is
// not a failure of the task.
func Evicted(s *swarmv1.TaskStatus) bool {
	return s.GetState() == swarmv1.TaskState_REJECTED && CauseOf(s).GetKind() == swarmv1.Cause_EVICTED
}

// EndedWithEngine reports whether a task has probably failed because its engine or machine went down. Like the loss
// of a node, that says nothing about the task's program.
func EndedWithEngine(s *swarmv1.TaskStatus) bool {
	return s.GetState() == swarmv1.TaskState_FAILED && CauseOf(s).GetKind() == swarmv1.Cause_ENGINE_STOPPED
}

// CheckFails reports whether a task is starting, and keeps running although its health check fails.
func CheckFails(s *swarmv1.TaskStatus) bool {
	return s.GetState() == swarmv1.TaskState_STARTING && CauseOf(s).GetKind() == swarmv1.Cause_NOT_HEALTHY_YET
}

// Unschedulable reports whether a task is pending because it fits on no node.
func Unschedulable(s *swarmv1.TaskStatus) bool { return isPending(s, swarmv1.Cause_NO_SUITABLE_NODE) }

// LacksVolume reports whether a task is pending because it cannot get to the data of a volume.
func LacksVolume(s *swarmv1.TaskStatus) bool { return isPending(s, swarmv1.Cause_WAITS_FOR_VOLUME) }

// Stranded reports whether a task is pending because no node can take it, or none that has its data.
func Stranded(s *swarmv1.TaskStatus) bool { return Unschedulable(s) || LacksVolume(s) }

// WaitsForOthers reports whether a task is pending because of its start order.
func WaitsForOthers(s *swarmv1.TaskStatus) bool { return isPending(s, swarmv1.Cause_WAITS_FOR_SERVICE) }

func isPending(s *swarmv1.TaskStatus, kind swarmv1.Cause_Kind) bool {
	return s.GetState() == swarmv1.TaskState_PENDING && CauseOf(s).GetKind() == kind
}

// MissedHeartbeats reports whether a node is down because the managers have not heard from it.
func MissedHeartbeats(s swarm.NodeStatus) bool { return s.Message == MessageHeartbeatFailure }
