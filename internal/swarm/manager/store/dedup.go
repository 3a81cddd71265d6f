package store

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// share replaces parts of a task that was decoded from the log or a snapshot by equal, already
// stored ones, to save memory. On the manager that created them, 100,000 tasks of a service share
// one spec; without this, other managers would have a copy for each task. The task must not be
// stored yet. last is the task decoded before it, which is usually of the same transaction or service:
// tasks may share a spec that their service has no longer, but that has the same effect.
func (v *View) share(t, last *swarmv1.Task) {
	old, service := v.Tasks.Get(t.GetId()), v.Services.Get(t.GetServiceId())
	t.Id = sharedString(t.Id, old.GetId())
	t.ServiceId = sharedString(t.ServiceId, service.GetId())
	t.NodeId = sharedString(t.NodeId, v.Nodes.Get(t.GetNodeId()).GetId())
	t.Spec = sharedMessage(t.GetSpec(), old.GetSpec(), service.GetSpec().GetTask(), service.GetPreviousSpec().GetTask(), last.GetSpec())
	t.SpecVersion = sharedMessage(t.GetSpecVersion(), old.GetSpecVersion(), service.GetSpecVersion())
	t.Annotations = sharedMessage(t.GetAnnotations(), old.GetAnnotations())
	t.ServiceAnnotations = sharedMessage(t.GetServiceAnnotations(), old.GetServiceAnnotations(), service.GetSpec().GetAnnotations())
	t.Endpoint = sharedMessage(t.GetEndpoint(), old.GetEndpoint(), service.GetEndpoint(), last.GetEndpoint())
	for _, a := range t.GetNetworks() {
		if a.GetNetwork() != nil {
			a.Network = sharedMessage(a.GetNetwork(), v.Networks.Get(a.GetNetwork().GetId()))
		}
	}
	if m := t.GetMeta(); m != nil {
		m.Version = sharedMessage(m.GetVersion(), last.GetMeta().GetVersion())
		m.UpdatedAt = sharedTime(m.GetUpdatedAt(), last.GetMeta().GetUpdatedAt())
		m.CreatedAt = sharedTime(m.GetCreatedAt(), old.GetMeta().GetCreatedAt(), m.GetUpdatedAt())
	}
	if t.Status = sharedMessage(t.GetStatus(), old.GetStatus()); t.Status != nil && t.Status != old.GetStatus() {
		t.Status.AppliedBy = sharedString(t.Status.AppliedBy, last.GetStatus().GetAppliedBy())
		t.Status.Message = sharedString(t.Status.Message, last.GetStatus().GetMessage())
		t.Status = packStatus(t.GetStatus(), last.GetStatus())
	}
}

// packStatus returns a copy of a container's status that is one allocation instead of five, and
// shares equal parts with last. The time of garbage collection and of snapshots depends on the number
// of allocations, and most of a large swarm's belong to statuses. Other statuses are returned as they
// are: many tasks share each.
func packStatus(s, last *swarmv1.TaskStatus) *swarmv1.TaskStatus {
	if s.GetContainer() == nil || s.GetTimestamp() == nil || s.GetAppliedAt() == nil {
		return s
	}
	packed := &struct {
		status               swarmv1.TaskStatus
		runtime              swarmv1.TaskStatus_Container
		container            swarmv1.ContainerStatus
		timestamp, appliedAt timestamppb.Timestamp
	}{}
	to := &packed.status
	packed.runtime.Container = &packed.container
	to.RuntimeStatus, to.Timestamp, to.AppliedAt = &packed.runtime, &packed.timestamp, &packed.appliedAt
	proto.Merge(to, s)
	to.Message = sharedString(to.GetMessage(), last.GetMessage())
	to.PortStatus = sharedMessage(to.GetPortStatus(), last.GetPortStatus())
	return to
}

// sharedMessage returns the first of the stored messages that is equal to m, or m.
func sharedMessage[M interface {
	comparable
	EqualVT(M) bool
}](m M, stored ...M) M {
	var none M
	if m == none {
		return m
	}
	for _, s := range stored {
		if s != none && s.EqualVT(m) {
			return s
		}
	}
	return m
}

// sharedTime returns the first of the stored times that is equal to t, or t.
func sharedTime(t *timestamppb.Timestamp, stored ...*timestamppb.Timestamp) *timestamppb.Timestamp {
	for _, s := range stored {
		if t != nil && s != nil && s.GetSeconds() == t.GetSeconds() && s.GetNanos() == t.GetNanos() {
			return s
		}
	}
	return t
}

// sharedString returns stored if it is equal to s, so that s can be freed.
func sharedString(s, stored string) string {
	if s == stored {
		return stored
	}
	return s
}
