package autoscaler

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// censusOf returns the census of a service with a letter for each replica: w is warm, c cold, p pending, x runs
// between crashes, and f has failed for good.
func censusOf(replicas string, change func(*swarmv1.Service)) census {
	now := time.Unix(1e9, 0)
	s := &swarmv1.Service{Spec: &swarmv1.ServiceSpec{
		Mode: &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: uint64(len(replicas))}},
	}}
	if change != nil {
		change(s)
	}
	all := []*swarmv1.Task{{Slot: 999, DesiredState: swarmv1.TaskState_REMOVE}}
	for i, letter := range replicas {
		t := &swarmv1.Task{
			Slot: uint64(i + 1), DesiredState: swarmv1.TaskState_RUNNING,
			Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING, AppliedAt: timestamppb.New(now)},
		}
		switch letter {
		case 'w':
			t.Status.AppliedAt = timestamppb.New(now.Add(-warmUp))
		case 'p':
			t.Status.State = swarmv1.TaskState_PENDING
		case 'x':
			extension.SetNotes(t, extension.TaskNotes{Restarts: 3})
		case 'f':
			t.Status.State = swarmv1.TaskState_FAILED
		}
		all = append(all, t, &swarmv1.Task{Slot: t.GetSlot(), DesiredState: swarmv1.TaskState_SHUTDOWN})
	}
	return takeCensus(s, slices.Values(all), now)
}

func TestRecommend(t *testing.T) {
	ownVolume := func(s *swarmv1.Service) {
		mount := &swarmv1.Mount{Type: swarmv1.Mount_VOLUME, Source: "data-{{.Task.Slot}}", Target: "/data"}
		container := &swarmv1.ContainerSpec{Mounts: []*swarmv1.Mount{mount}}
		s.Spec.Task = &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}}
	}
	in := func(state swarmv1.UpdateStatus_UpdateState) func(*swarmv1.Service) {
		return func(s *swarmv1.Service) { s.UpdateStatus = &swarmv1.UpdateStatus{State: state} }
	}
	for _, c := range []struct {
		name, replicas string
		change         func(*swarmv1.Service)
		use            float64
		want           uint64
	}{
		{"within the tolerance", "www", nil, 1.09, 3},
		{"more load", "www", nil, 1.3, 4},
		{"at most twice as many", "wwww", nil, 1e30, 8},
		{"less load", "wwww", nil, 0.4, 2},
		{"new tasks will take the load", "wwcc", nil, 1.8, 4},
		{"new tasks are not taken for idle", "wwcc", nil, 0.1, 3},
		{"pending tasks would take the load", "wwpp", nil, 1.8, 4},
		{"pending tasks would not be enough", "wwwp", nil, 2, 6},
		{"pending tasks are not needed", "wwwppp", nil, 0.3, 1},
		{"a task crashes under load", "wwx", nil, 1.4, 4},
		{"a task was given up", "wwf", nil, 1.4, 4},
		{"each new task crashes", "wxxx", nil, 2, 4},
		{"a crashing task must not be the last one", "xwww", nil, 0.1, 2},
		{"a replica waits for its volume under load", "pww", ownVolume, 1.4, 4},
		{"a replica that waits for its volume must not be the last one", "pww", ownVolume, 0.1, 2},
		{"more load in an update", "ww", in(swarmv1.UpdateStatus_UPDATING), 1.5, 3},
		{"less load in an update", "ww", in(swarmv1.UpdateStatus_UPDATING), 0.1, 2},
		{"less load in a rollback", "ww", in(swarmv1.UpdateStatus_ROLLBACK_STARTED), 0.1, 2},
		{"less load in a paused update", "ww", in(swarmv1.UpdateStatus_PAUSED), 0.1, 1},
	} {
		if got := censusOf(c.replicas, c.change).recommend(c.use); got != c.want {
			t.Errorf("%s: got %d replicas, want %d", c.name, got, c.want)
		}
	}
}

func TestSample_hasAtMostTwentyWarmTasks(t *testing.T) {
	for replicas, want := range map[string]int{"wcpxf": 1, "pp": 0, "wwwwwwwwwwwwwwwwwwwwwwwww": 20} {
		if got := len(censusOf(replicas, nil).sample()); got != want {
			t.Errorf("%s: got %d tasks, want %d", replicas, got, want)
		}
	}
}
