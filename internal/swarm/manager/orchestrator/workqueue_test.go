package orchestrator

import (
	"slices"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

func TestWorkqueue_starvesNoService(t *testing.T) {
	a := newWorkqueue(storetest.New(t).View(), time.Now())
	now := time.Now()
	for _, id := range []string{"a", "b", "c"} {
		a.enqueue(id, now)
	}
	for _, want := range []string{"a", "b", "c", "a"} {
		services, _ := a.dequeue(now)
		if services[0] != want {
			t.Fatalf("dequeue: got %v, want %s first", services, want)
		}
		a.requeue(services[1:])
		a.enqueue(services[0], now) // it is always due again
	}
}

func TestWorkqueue_ignoresChangesThatAffectNoPlan(t *testing.T) {
	s := storetest.New(t)
	create(t, s, readyNode("a"), service("web", replicated(1)), service("agent", global()))
	create(t, s, &swarmv1.Task{Id: "t", ServiceId: "web", NodeId: "a", DesiredState: stateRunning, Status: &swarmv1.TaskStatus{State: stateAssigned}})
	for _, c := range []struct {
		name   string
		change func(tx *store.Tx) error
		want   []string
	}{
		{"a task that makes progress", taskTo(stateReady), nil},
		{"a task that begins to run", taskTo(stateRunning), nil},
		{"a task that fails", taskTo(stateFailed), []string{"web"}},
		{"a node that is heard again", nodeTo(func(n *swarmv1.Node) { n.Status = &swarmv1.NodeStatus{State: swarmv1.NodeStatus_UNKNOWN} }), nil},
		{"a node with another label", nodeTo(func(n *swarmv1.Node) {
			n.Spec = &swarmv1.NodeSpec{Annotations: &swarmv1.Annotations{Labels: map[string]string{"a": "b"}}}
		}), []string{"agent"}},
		{"a node that goes down", nodeTo(func(n *swarmv1.Node) { n.Status = &swarmv1.NodeStatus{State: swarmv1.NodeStatus_DOWN} }), []string{"agent", "web"}},
		{"addresses of a service", func(tx *store.Tx) error {
			web := store.Copy(tx.Services.Get("web"))
			web.Endpoint = &swarmv1.Endpoint{}
			return tx.Update(web)
		}, nil},
		{"a service that is removed", func(tx *store.Tx) error { return tx.Delete(tx.Services.Get("web")) }, []string{"web"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, watch := s.Watch()
			write(t, s, c.change)
			commit, err := watch.Next(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			a := newWorkqueue(storetest.New(t).View(), time.Now())
			a.onCommit(s.View(), commit, time.Now())
			if services, _ := a.dequeue(time.Now()); !slices.Equal(slices.Sorted(slices.Values(services)), c.want) {
				t.Errorf("%v are due, want %v", services, c.want)
			}
		})
	}
}

func taskTo(state swarmv1.TaskState) func(tx *store.Tx) error {
	return func(tx *store.Tx) error {
		t := store.Copy(tx.Tasks.Get("t"))
		t.Status = &swarmv1.TaskStatus{State: state}
		return tx.Update(t)
	}
}

func nodeTo(change func(*swarmv1.Node)) func(tx *store.Tx) error {
	return func(tx *store.Tx) error {
		n := store.Copy(tx.Nodes.Get("a"))
		change(n)
		return tx.Update(n)
	}
}

func TestServiceNeedsPlan_whenItsPortsAreAllocatedAgain(t *testing.T) {
	created := service("web", replicated(1))
	allocated := store.Copy(created)
	allocated.Endpoint = &swarmv1.Endpoint{}
	again := store.Copy(allocated)
	again.Endpoint = &swarmv1.Endpoint{}
	if serviceNeedsPlan(created, allocated) || !serviceNeedsPlan(allocated, again) {
		t.Error("want a plan after the second allocation only")
	}
}
