// Package tasks has functions on tasks that several components of a manager share. They are pure,
// except that New and SetID choose random IDs.
package tasks

import (
	"cmp"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// New returns a new task of a service, for a slot or for a node. cluster may be nil.
func New(cluster *swarmv1.Cluster, s *swarmv1.Service, slot uint64, nodeID string, now time.Time) *swarmv1.Task {
	t := Template(cluster, s, now)
	t.Id, t.Slot, t.NodeId = randomid.New(), slot, nodeID
	return t
}

// Template returns the fields that all new tasks of a service have in common; see Like. It shares the
// service's specs, so that a hundred thousand tasks need only one copy.
func Template(cluster *swarmv1.Cluster, s *swarmv1.Service, now time.Time) *swarmv1.Task {
	t := &swarmv1.Task{
		Spec: s.GetSpec().GetTask(), SpecVersion: s.GetSpecVersion(),
		ServiceId: s.GetId(), ServiceAnnotations: s.GetSpec().GetAnnotations(), Annotations: &swarmv1.Annotations{},
		Status:       &swarmv1.TaskStatus{State: swarmv1.TaskState_NEW, Timestamp: timestamppb.New(now), Message: "created"},
		DesiredState: RunState(s),
		LogDriver:    s.GetSpec().GetTask().GetLogDriver(),
	}
	if t.LogDriver == nil {
		t.LogDriver = cluster.GetSpec().GetTaskDefaults().GetLogDriver()
	}
	if e := s.GetSpec().GetEndpoint(); e != nil {
		t.Endpoint = &swarmv1.Endpoint{Spec: e}
	}
	if IsJob(s) {
		t.JobIteration = s.GetJobStatus().GetJobIteration()
	}
	return t
}

// Like returns a task for a slot or for a node, which shares its other fields with a template. It has
// no ID until SetID is called.
func Like(t *swarmv1.Task, slot uint64, nodeID string) *swarmv1.Task {
	return &swarmv1.Task{
		Slot: slot, NodeId: nodeID,
		Spec: t.GetSpec(), SpecVersion: t.GetSpecVersion(), JobIteration: t.GetJobIteration(),
		ServiceId: t.GetServiceId(), ServiceAnnotations: t.GetServiceAnnotations(), Annotations: t.GetAnnotations(),
		Status: t.GetStatus(), DesiredState: t.GetDesiredState(), LogDriver: t.GetLogDriver(), Endpoint: t.GetEndpoint(),
	}
}

// SetID gives a task from Like a random ID. A task in slot 0 also gets its name, which contains the ID.
func SetID(t *swarmv1.Task) {
	t.Id = randomid.New()
	if t.GetSlot() == 0 && t.GetNodeId() == "" {
		t.Annotations = swarmv1.Shallow(t.GetAnnotations())
		t.Annotations.Name = swarmv1.SlotZeroName(t)
	}
}

// IsJob reports whether a service is a job, whose tasks run to completion.
func IsJob(s *swarmv1.Service) bool {
	return s.GetSpec().GetReplicatedJob() != nil || s.GetSpec().GetGlobalJob() != nil
}

// IsGlobal reports whether a service has a task on each node.
func IsGlobal(s *swarmv1.Service) bool {
	return s.GetSpec().GetGlobal() != nil || s.GetSpec().GetGlobalJob() != nil
}

// RunState returns the desired state of a service's tasks once they may start.
func RunState(s *swarmv1.Service) swarmv1.TaskState {
	if IsJob(s) {
		return swarmv1.TaskState_COMPLETE
	}
	return swarmv1.TaskState_RUNNING
}

// WasAssigned reports whether a task has, or had, a node.
func WasAssigned(t *swarmv1.Task) bool { return t.GetStatus().GetState() >= swarmv1.TaskState_ASSIGNED }

// Running reports whether a task, which may be nil, is running.
func Running(t *swarmv1.Task) bool { return t.GetStatus().GetState() == swarmv1.TaskState_RUNNING }

// Ended reports whether a task has stopped for good.
func Ended(t *swarmv1.Task) bool { return t.GetStatus().GetState() > swarmv1.TaskState_RUNNING }

// Wanted reports whether a task should run, now or when its start time comes.
func Wanted(t *swarmv1.Task) bool { return t.GetDesiredState() <= swarmv1.TaskState_COMPLETE }

// Kept reports whether a task is wanted, or may still come back with its node; see [extension.StopDeferred].
func Kept(t *swarmv1.Task) bool { return Wanted(t) || extension.StopDeferred(t) }

// Serves reports whether a task runs, is not about to stop, and is not known to refuse connections.
func Serves(t *swarmv1.Task) bool {
	return Running(t) && Wanted(t) && extension.ReadinessOf(t.GetStatus()) != extension.Awaited
}

// EndedItself reports whether a task has ended on its own: neither the managers nor its engine's shutdown stopped it.
func EndedItself(t *swarmv1.Task) bool {
	switch t.GetStatus().GetState() {
	case swarmv1.TaskState_COMPLETE, swarmv1.TaskState_FAILED, swarmv1.TaskState_REJECTED:
		return !extension.Evicted(t.GetStatus()) && !extension.EndedWithEngine(t.GetStatus())
	}
	return false
}

// Occupies reports whether a task uses resources of its node: memory, ports, addresses.
func Occupies(t *swarmv1.Task) bool {
	state := t.GetStatus().GetState()
	return t.GetNodeId() != "" && state >= swarmv1.TaskState_ASSIGNED && state <= swarmv1.TaskState_RUNNING
}

// Prepared reports whether a task has everything that it needs to run; it may also be running or
// have run.
func Prepared(t *swarmv1.Task) bool { return t.GetStatus().GetState() >= swarmv1.TaskState_READY }

// Ready reports whether a task runs, and has passed its health check or accepts connections. For SwarmKit's state
// READY, see Prepared.
func Ready(t *swarmv1.Task) bool {
	return Running(t) && extension.ReadinessOf(t.GetStatus()) == extension.Ready
}

// NeverListens reports whether a task has run for long without opening its ports, as a worker does whose image
// exposes the port of a web server.
func NeverListens(t *swarmv1.Task, now time.Time) bool {
	since := cmp.Or(t.GetStatus().GetAppliedAt(), t.GetStatus().GetTimestamp()).AsTime()
	return Running(t) && Wanted(t) && now.Sub(since) > extension.MinReadyTimeout
}

// OwesReadiness reports whether a task runs and accepts no connections, although the version before it did.
func OwesReadiness(t *swarmv1.Task) bool {
	isClosed := Running(t) && extension.ReadinessOf(t.GetStatus()) == extension.Awaited
	return isClosed && extension.NotesOf(t).ReadyWithin > 0
}

// ReadyTimeout returns how long a new task may take to accept connections on its ports, because the old one
// accepts them. It is zero if the new task need not.
func ReadyTimeout(next, old *swarmv1.Task, config *swarmv1.UpdateConfig) time.Duration {
	if !Ready(old) {
		return 0
	}
	return readyTimeoutAfter(next, old, config)
}

// InheritedReadyTimeout is like ReadyTimeout, for an old task that had to get ready itself, and does not run or is not
// ready yet.
func InheritedReadyTimeout(next, old *swarmv1.Task, config *swarmv1.UpdateConfig) time.Duration {
	if extension.NotesOf(old).ReadyWithin == 0 || (Running(old) && !OwesReadiness(old)) {
		return 0
	}
	return readyTimeoutAfter(next, old, config)
}

// readyTimeoutAfter is zero if the tasks have different health checks: a task is ready when its check passes, and needs
// no connections then.
func readyTimeoutAfter(next, old *swarmv1.Task, config *swarmv1.UpdateConfig) time.Duration {
	if !proto.Equal(old.GetSpec().GetContainer().GetHealthcheck(), next.GetSpec().GetContainer().GetHealthcheck()) {
		return 0
	}
	return max(extension.MinReadyTimeout, config.GetMonitor().AsDuration())
}
