package control

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// checkNoRun returns an error if one of the services is a job with a run in progress.
//
// A task that waits for its restart, or reports why it cannot start, is no run in progress. Otherwise a job that never
// starts or always fails would block its own correction.
func checkNoRun(view *store.View, services ...*swarmv1.Service) error {
	for _, s := range services {
		for t := range view.Tasks.ByService(s.GetId()) {
			isBlocked := t.GetStatus().GetState() < swarmv1.TaskState_STARTING && t.GetStatus().GetErr() != ""
			waits := isBlocked || t.GetDesiredState() <= swarmv1.TaskState_READY
			name := s.GetSpec().GetAnnotations().GetName()
			node := view.Nodes.Get(t.GetNodeId())
			switch {
			case !tasks.IsJob(s), !tasks.Kept(t), tasks.Ended(t), waits:
			case node == nil || !tasks.NodeDown(node):
				return status.Errorf(codes.AlreadyExists, "job %s is running", name)
			case tasks.Availability(node) != swarmv1.NodeSpec_DRAIN:
				return status.Errorf(codes.AlreadyExists, "job %s may still run on %s, which is down; if that machine is "+
					"off, run docker node update --availability drain %[2]s", name, node.GetDescription().GetHostname())
			}
		}
	}
	return nil
}

// mayEndRun reports whether an update can stop tasks of a job: it begins another run, or changes how many tasks run,
// or where.
func mayEndRun(old, updated *swarmv1.Service) bool {
	run := func(s *swarmv1.Service) uint64 { return s.GetJobStatus().GetJobIteration().GetIndex() }
	layout := func(s *swarmv1.Service) *swarmv1.ServiceSpec {
		task := &swarmv1.TaskSpec{Placement: s.GetSpec().GetTask().GetPlacement()}
		return &swarmv1.ServiceSpec{Mode: s.GetSpec().GetMode(), Task: task}
	}
	return run(old) != run(updated) || !tasks.SameSpec(layout(old), layout(updated))
}
