package control

import (
	"context"
	"iter"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

func (s *Server) GetTask(ctx context.Context, req *swarmv1.GetTaskRequest) (*swarmv1.GetTaskResponse, error) {
	view, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	task, err := get(view.Tasks, "task", req.GetTaskId())
	if err != nil {
		return nil, err
	}
	return &swarmv1.GetTaskResponse{Task: task}, nil
}

// ListTasks filters tasks by the labels of their services.
func (s *Server) ListTasks(ctx context.Context, req *swarmv1.ListTasksRequest) (*swarmv1.ListTasksResponse, error) {
	view, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	f := req.GetFilters()
	byName := len(f.GetNames()) > 0 || len(f.GetNamePrefixes()) > 0
	upToDate := upToDateFunc(view)
	return &swarmv1.ListTasksResponse{Tasks: selectSorted(taskCandidates(view, f), func(t *swarmv1.Task) bool {
		annotations := t.GetServiceAnnotations()
		if byName {
			annotations = &swarmv1.Annotations{Name: swarmv1.TaskName(t), Labels: annotations.GetLabels()}
		}
		return anyOf(f.GetServiceIds(), t.GetServiceId()) &&
			anyOf(f.GetNodeIds(), t.GetNodeId()) &&
			anyOf(f.GetDesiredStates(), t.GetDesiredState()) &&
			anyOf(f.GetRuntimes(), runtime(t.GetSpec())) &&
			matches(f, t.GetId(), annotations) &&
			(!f.GetWaitsForVolume() || records.Waits(t)) &&
			(!f.GetUpToDate() || upToDate(t))
	})}, nil
}

// taskCandidates uses the index that returns the fewest tasks.
func taskCandidates(view *store.View, f *swarmv1.ListTasksRequest_Filters) iter.Seq[*swarmv1.Task] {
	switch {
	case f.GetWaitsForVolume():
		return records.Waiting(view)
	case len(f.GetIdPrefixes()) > 0:
		return each(f.GetIdPrefixes(), view.Tasks.Prefix)
	case len(f.GetNodeIds()) > 0:
		return each(f.GetNodeIds(), view.Tasks.ByNode)
	case len(f.GetServiceIds()) > 0:
		return each(f.GetServiceIds(), view.Tasks.ByService)
	}
	return view.Tasks.All()
}

// upToDateFunc returns a function that reports whether a task matches its service's current spec.
// It caches the result for tasks with the same spec.
func upToDateFunc(view *store.View) func(*swarmv1.Task) bool {
	type generation struct {
		service  string
		version  uint64
		prepared bool
	}
	known := make(map[generation]bool)
	return func(t *swarmv1.Task) bool {
		service := view.Services.Get(t.GetServiceId())
		if service == nil || hasLeftNode(view, service, t) || tasks.HasOtherPorts(service, t) {
			return false
		}
		if t.GetSpecVersion() == nil {
			return tasks.UpToDate(service, t)
		}
		g := generation{t.GetServiceId(), t.GetSpecVersion().GetIndex(), tasks.Prepared(t)}
		fresh, ok := known[g]
		if !ok {
			fresh = tasks.UpToDate(service, t)
			known[g] = fresh
		}
		return fresh
	}
}

// hasLeftNode reports whether t was stopped on a node that its global service does not use now. The docker command
// would wait for a running task on each node that has an up-to-date one.
func hasLeftNode(view *store.View, s *swarmv1.Service, t *swarmv1.Task) bool {
	return s.GetSpec().GetGlobal() != nil && !tasks.Wanted(t) && !tasks.NodeSuits(view.Nodes.Get(t.GetNodeId()), s)
}

// RemoveTask shuts the task down. Its record is removed once nothing runs any more, or immediately
// if it only attaches a container to a network.
func (s *Server) RemoveTask(ctx context.Context, req *swarmv1.RemoveTaskRequest) (*swarmv1.RemoveTaskResponse, error) {
	err := s.update(ctx, func(tx *store.Tx) error {
		task, err := get(tx.Tasks, "task", req.GetTaskId())
		if err != nil {
			return err
		}
		if !tasks.Occupies(task) || task.GetSpec().GetAttachment() != nil {
			return tx.Delete(task)
		}
		if task.GetDesiredState() >= swarmv1.TaskState_REMOVE {
			return nil
		}
		task = store.Copy(task)
		task.DesiredState = swarmv1.TaskState_REMOVE
		return tx.Update(task)
	})
	return &swarmv1.RemoveTaskResponse{}, err
}
