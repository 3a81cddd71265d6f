package scheduler_test

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// swarm is a leader's store with a running scheduler, and helpers to change and check objects.
type swarm struct {
	testing.TB
	*store.Store
	stop func()
}

// start runs a scheduler on the given store.
func start(t testing.TB, s *store.Store, config scheduler.Config) *swarm {
	t.Helper()
	config.Store = s
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := scheduler.New(config).Run(ctx); err != nil {
			t.Error(err)
		}
	})
	stop := sync.OnceFunc(func() {
		cancel()
		running.Wait()
	})
	t.Cleanup(stop)
	return &swarm{TB: t, Store: s, stop: stop}
}

func newSwarm(t testing.TB, there ...store.Object) *swarm {
	t.Helper()
	s := storetest.New(t)
	fill(t, s, there...)
	return start(t, s, scheduler.Config{})
}

func (s *swarm) do(f func(tx *store.Tx) error) {
	s.Helper()
	if err := s.Update(s.Context(), f); err != nil {
		s.Fatal(err)
	}
}

func (s *swarm) create(all ...store.Object) {
	s.Helper()
	fill(s, s.Store, all...)
}

// node changes a node.
func (s *swarm) node(id string, change func(n *swarmv1.Node)) {
	s.Helper()
	s.do(func(tx *store.Tx) error {
		n := store.Copy(tx.Nodes.Get(id))
		change(n)
		return tx.Update(n)
	})
}

// task changes a task.
func (s *swarm) task(id string, change func(t *swarmv1.Task)) {
	s.Helper()
	s.do(func(tx *store.Tx) error {
		t := store.Copy(tx.Tasks.Get(id))
		change(t)
		return tx.Update(t)
	})
}

// until blocks until the condition holds, and returns the view in which it does.
func (s *swarm) until(what string, holds func(v *store.View) bool) *store.View {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
	defer cancel()
	for view, watch := s.Watch(); ; view = s.View() {
		if holds(view) {
			return view
		}
		if _, err := watch.Next(ctx); err != nil {
			for t := range view.Tasks.All() {
				s.Logf("%s on %q: %v %s %s", t.GetId(), t.GetNodeId(), t.GetStatus().GetState(), t.GetStatus().GetMessage(), t.GetStatus().GetErr())
			}
			s.Fatalf("timed out waiting until %s", what)
		}
	}
}

// settled blocks until all tasks have a node or a reason why none fits.
func (s *swarm) settled() *store.View {
	s.Helper()
	return s.until("every task has a node or a reason", func(v *store.View) bool {
		for t := range v.Tasks.All() {
			if t.GetStatus().GetState() == swarmv1.TaskState_NEW && tasks.Wanted(t) {
				return false
			}
		}
		return true
	})
}

// on returns the number of tasks on each node, as "a:2 b:1".
func on(all iter.Seq[*swarmv1.Task]) (nodes string) {
	counts := map[string]int{}
	for t := range all {
		if tasks.Occupies(t) {
			counts[t.GetNodeId()]++
		}
	}
	var names []string
	for id, n := range counts {
		names = append(names, fmt.Sprint(id, ":", n))
	}
	slices.Sort(names)
	for i, name := range names {
		if i > 0 {
			nodes += " "
		}
		nodes += name
	}
	return nodes
}

func ready(id string, changes ...func(n *swarmv1.Node)) *swarmv1.Node {
	n := &swarmv1.Node{
		Id: id, Spec: &swarmv1.NodeSpec{Annotations: &swarmv1.Annotations{}}, Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY},
		Description: &swarmv1.NodeDescription{Hostname: id, Resources: &swarmv1.Resources{NanoCpus: 4e9, MemoryBytes: 8 << 30}},
	}
	for _, change := range changes {
		change(n)
	}
	return n
}

func label(name, value string) func(*swarmv1.Node) {
	return func(n *swarmv1.Node) {
		n.Spec = &swarmv1.NodeSpec{Annotations: &swarmv1.Annotations{Labels: map[string]string{name: value}}, Availability: n.GetSpec().GetAvailability()}
	}
}

func memory(gigabytes int64) func(*swarmv1.Node) {
	return func(n *swarmv1.Node) {
		n.Description = &swarmv1.NodeDescription{Hostname: n.GetId(), Resources: &swarmv1.Resources{NanoCpus: 4e9, MemoryBytes: gigabytes << 30}}
	}
}

func available(a swarmv1.NodeSpec_Availability) func(*swarmv1.Node) {
	return func(n *swarmv1.Node) {
		n.Spec = &swarmv1.NodeSpec{Annotations: n.GetSpec().GetAnnotations(), Availability: a}
	}
}

// service returns a service and its tasks, named web.1, web.2 and so on.
func service(name string, replicas int, spec *swarmv1.TaskSpec) []store.Object {
	s := &swarmv1.Service{
		Id: name, SpecVersion: &swarmv1.Version{Index: 1},
		Spec: &swarmv1.ServiceSpec{Annotations: &swarmv1.Annotations{Name: name}, Task: spec},
	}
	all := []store.Object{s}
	for slot := range replicas {
		t := tasks.New(nil, s, uint64(slot+1), "", time.Now())
		t.Id = fmt.Sprintf("%s.%d", name, slot+1)
		all = append(all, t)
	}
	return all
}

func reserving(gigabytes int64) *swarmv1.TaskSpec {
	return &swarmv1.TaskSpec{Resources: &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{MemoryBytes: gigabytes << 30}}}
}

func constrained(constraints ...string) *swarmv1.TaskSpec {
	return &swarmv1.TaskSpec{Placement: &swarmv1.Placement{Constraints: constraints}}
}
