package swarmv1

import (
	"strconv"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Shallow copies a message, but not what it points to, which is therefore still
// not to be written to.
func Shallow[M proto.Message](m M) M {
	from := m.ProtoReflect()
	to := from.New()
	from.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		to.Set(field, value)
		return true
	})
	to.SetUnknown(from.GetUnknown())
	return to.Interface().(M)
}

// TaskName is what users know a task and its container by: service.slot.task or, of
// a service that runs on each node, service.node.task.
func TaskName(t *Task) string {
	if name := t.GetAnnotations().GetName(); name != "" {
		return name
	}
	return t.GetServiceAnnotations().GetName() + "." + TaskPlace(t) + "." + t.GetId()
}

// SlotZeroName is the name of a task in slot 0, which replicated jobs have. Such tasks carry
// their name, since without it slot 0 stands for a service that runs on each node.
func SlotZeroName(t *Task) string {
	return t.GetServiceAnnotations().GetName() + ".0." + t.GetId()
}

// TaskPlace is the slot of a task or, of a service that runs on each node, its node's ID.
func TaskPlace(t *Task) string {
	if t.GetSlot() != 0 || t.GetAnnotations().GetName() == SlotZeroName(t) {
		return strconv.FormatUint(t.GetSlot(), 10)
	}
	return t.GetNodeId()
}

// IsManager reports whether a node, which may be nil, has the rights of a manager. A promoted node has
// them before it gets its new certificate. A demoted one loses them before it has left the quorum, so
// that it cannot undo its demotion.
func IsManager(node *Node) bool {
	return node.GetRole() == NodeRole_MANAGER && node.GetSpec().GetDesiredRole() == NodeRole_MANAGER
}

// LabelStack is the label by which docker stack deploy marks the objects of a stack.
const LabelStack = "com.docker.stack.namespace"

// HasFailedVersion reports whether the spec of a service had worked nowhere when that was last checked: at the end of
// its update, or at a user's latest change.
func HasFailedVersion(s *Service) bool {
	return s.GetFailedVersion() != nil && s.GetFailedVersion().GetIndex() == s.GetSpecVersion().GetIndex()
}

// UpdatePaused reports whether the update or the rollback of a service has failed. No task is replaced then.
func UpdatePaused(s *Service) bool {
	state := s.GetUpdateStatus().GetState()
	return state == UpdateStatus_PAUSED || state == UpdateStatus_ROLLBACK_PAUSED
}

// AwaitsCertificate reports whether a node has requested a certificate that the managers have yet to sign.
func AwaitsCertificate(node *Node) bool {
	switch node.GetCertificate().GetStatus().GetState() {
	case IssuanceStatus_RENEW:
		return true
	case IssuanceStatus_PENDING:
		return node.GetSpec().GetMembership() == NodeSpec_ACCEPTED
	}
	return false
}
