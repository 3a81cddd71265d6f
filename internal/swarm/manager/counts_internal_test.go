package manager

import (
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

func TestCount_countsByState(t *testing.T) {
	s := storetest.New(t)
	err := s.Update(t.Context(), func(tx *store.Tx) error {
		for _, o := range []store.Object{
			&swarmv1.Node{Id: "a", Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY}}, &swarmv1.Node{Id: "b"},
			&swarmv1.Task{Id: "a", Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING}}, &swarmv1.Task{Id: "b"},
			&swarmv1.Task{Id: "c", Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING}},
			&swarmv1.Service{Id: "a", Spec: &swarmv1.ServiceSpec{Annotations: &swarmv1.Annotations{Name: "a"}}},
			&swarmv1.Secret{Id: "a", Spec: &swarmv1.SecretSpec{Annotations: &swarmv1.Annotations{Name: "a"}}},
			&swarmv1.Secret{Id: "b", Spec: &swarmv1.SecretSpec{Annotations: &swarmv1.Annotations{Name: "skep.private.notify"}}},
		} {
			if err := tx.Create(o); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	c := count(s.View(), time.Now())
	if c.Nodes["ready"] != 1 || c.Nodes["unknown"] != 1 || c.Tasks["running"] != 2 || c.Tasks["new"] != 1 || c.Services != 1 {
		t.Errorf("got %+v", c)
	}
	if c.Secrets != 1 {
		t.Errorf("it counts %d secrets, want 1 without the private record", c.Secrets)
	}
	if n, there := c.Tasks["failed"]; n != 0 || !there {
		t.Error("Tasks has no entry for failed, want 0")
	}
}

func TestStartTimes_isAHistogram(t *testing.T) {
	var s startTimes
	if n := len(s.durations().Within); n != len(bounds) {
		t.Errorf("an empty histogram has %d buckets, want %d", n, len(bounds))
	}
	for _, took := range []time.Duration{200 * time.Millisecond, time.Second, time.Hour} {
		s.add(took)
	}
	if got := s.durations(); got.Count != 3 || got.Seconds != 3601.2 || got.Within[0.1] != 0 || got.Within[0.25] != 1 || got.Within[1] != 2 || got.Within[300] != 2 {
		t.Errorf("got %+v", got)
	}
}
