package swarmstate_test

import (
	"context"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/taskfilter"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/node/swarmtest"
	"github.com/skep/skep/internal/swarm/ops/swarmstate"
)

type manager struct{ *swarmtest.Node }

func (m manager) Store() *store.Store { return m.Node.Store }

func (manager) CatchUp(context.Context) error { return nil }

// open returns the state of a swarm, to which the objects are added one after the other.
func open(t *testing.T, objects ...store.Object) *swarmstate.State {
	t.Helper()
	n := swarmtest.New(t)
	n.Set(node.Local{State: node.Active, Manager: true}, nil)
	for _, o := range objects {
		if err := n.Store.Update(t.Context(), func(tx *store.Tx) error { return tx.Create(o) }); err != nil {
			t.Fatal(err)
		}
	}
	return swarmstate.New(manager{n}, nil)
}

func service(name string) *swarmv1.Service {
	return &swarmv1.Service{Id: name, Spec: &swarmv1.ServiceSpec{Annotations: &swarmv1.Annotations{Name: name}}}
}

func taskID(letter string) string { return strings.Repeat(letter, 25) }

func task(letter, service string, slot uint64, node string, desired, actual swarmv1.TaskState) *swarmv1.Task {
	return &swarmv1.Task{
		Id: taskID(letter), ServiceId: service, ServiceAnnotations: &swarmv1.Annotations{Name: service}, Slot: slot, NodeId: node,
		DesiredState: desired, Status: &swarmv1.TaskStatus{State: actual},
		Spec: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{}}},
	}
}

func TestTasks(t *testing.T) {
	const running, shutdown, starting = swarmv1.TaskState_RUNNING, swarmv1.TaskState_SHUTDOWN, swarmv1.TaskState_STARTING
	s := open(t, service("web"), service("agent"),
		task("a", "web", 1, "n1", running, running), task("b", "web", 1, "n2", running, starting), // a start-first update
		task("c", "web", 2, "n1", shutdown, running), task("d", "web", 2, "n2", running, running), // n1 claims to run it still
		task("f", "web", 3, "n1", shutdown, shutdown), task("e", "web", 3, "n2", shutdown, swarmv1.TaskState_FAILED),
		task("g", "agent", 0, "n1", running, running),
	)
	for ref, want := range map[string]string{
		"web.1": "a@n1", "web.2": "d@n2", "web.3": "e@n2 f@n1", "agent.n1": "g@n1",
		taskID("c"): "c@n1", taskID("c")[:12]: "c@n1", "web.2." + taskID("c"): "c@n1",
		"web": "", "web.": "", "web.4": "", "web.01": "", "Web.1": "", "web.n1": "", "agent.0": "", ".1": "", "ccc": "", "web.1." + taskID("c"): "",
	} {
		var got []string
		for _, found := range s.Tasks(ref) {
			got = append(got, found.ID[:1]+"@"+found.NodeID)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, want %q", ref, got, want)
		}
	}
}

func TestIsManager_onlyBetweenPromotionAndTheRequestToDemote(t *testing.T) {
	const manager, worker = swarmv1.NodeRole_MANAGER, swarmv1.NodeRole_WORKER
	node := func(id string, role, desired swarmv1.NodeRole) *swarmv1.Node {
		return &swarmv1.Node{Id: id, Role: role, Spec: &swarmv1.NodeSpec{DesiredRole: desired}}
	}
	s := open(t, node("manager", manager, manager), node("promoted", worker, manager), node("demoted", manager, worker))
	for id, want := range map[string]bool{"manager": true, "promoted": false, "demoted": false, "unknown": false} {
		if s.IsManager(id) != want {
			t.Errorf("%s: want %t", id, want)
		}
	}
}

func TestUpdateRecord_losesNoConcurrentChange(t *testing.T) {
	s := open(t)
	ctx, cancel := context.WithCancel(t.Context())
	complete := make(chan struct{})
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	const writers = 4
	done := sync.OnceFunc(func() { close(complete) })
	wg.Go(func() {
		s.FollowRecords(ctx, func() {
			if string(s.Record("count", "a")) == fmt.Sprint(writers) {
				done()
			}
		})
	})
	for range writers {
		wg.Go(func() {
			err := s.UpdateRecord(ctx, "count", "a", func(old []byte) ([]byte, error) {
				n, _ := strconv.Atoi(string(old)) // 0 without a record
				return []byte(strconv.Itoa(n + 1)), nil
			})
			if err != nil {
				t.Error(err)
				done()
			}
		})
	}
	<-complete
	if got := fmt.Sprintf("%s %s", s.Records("count"), s.Records("other")); got != "map[a:4] map[]" {
		t.Errorf("got the records %s", got)
	}
	if err := s.UpdateRecord(ctx, "count", "a", func([]byte) ([]byte, error) { return nil, nil }); err != nil || s.Record("count", "a") != nil {
		t.Errorf("after its deletion, the record is %q, %v", s.Record("count", "a"), err)
	}
}

func TestTaskContainers_describesWhatNodesHaveReported(t *testing.T) {
	const running = swarmv1.TaskState_RUNNING
	reported := func(t *swarmv1.Task, id string) *swarmv1.Task {
		t.Status.RuntimeStatus = &swarmv1.TaskStatus_Container{Container: &swarmv1.ContainerStatus{ContainerId: id}}
		return t
	}
	s := open(t, service("web"),
		reported(task("a", "web", 1, "n1", running, running), "c1"),
		reported(task("b", "web", 2, "n1", running, swarmv1.TaskState_FAILED), "c2"),
		task("c", "web", 3, "n1", running, swarmv1.TaskState_ASSIGNED),
		reported(task("d", "web", 4, "n2", running, running), "d1"),
	)
	got := map[string]string{}
	for _, c := range s.TaskContainers("n1") {
		if taskfilter.IsTask(c.Labels, c.Names...) {
			got[c.ID] = string(c.State)
		}
	}
	if !maps.Equal(got, map[string]string{"c1": "running", "c2": "exited"}) || len(s.NodeTasks("n1")) != 2 {
		t.Errorf("got the containers %v and the tasks %v", got, s.NodeTasks("n1"))
	}
	if found := s.ContainerTasks("d"); len(found) != 1 || found[0].NodeID != "n2" || !found[0].Running {
		t.Errorf("the prefix d leads to %v", found)
	}
}
