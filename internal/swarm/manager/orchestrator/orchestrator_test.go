package orchestrator

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/orchestrator/reconciler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// runLeader runs an orchestrator until the test ends or stop is called.
func runLeader(t testing.TB, s *store.Store) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- New(Config{Store: s}).Run(ctx) }()
	stopped := false
	stop = func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(stop)
	return stop
}

func write(t testing.TB, s *store.Store, f func(tx *store.Tx) error) {
	t.Helper()
	if err := s.Update(context.Background(), f); err != nil {
		t.Fatal(err)
	}
}

func create(t testing.TB, s *store.Store, objects ...store.Object) {
	t.Helper()
	write(t, s, func(tx *store.Tx) error {
		for _, o := range objects {
			if err := tx.Create(o); err != nil {
				return err
			}
		}
		return nil
	})
}

// eventually blocks until the store meets the condition. If it never does, the test's own timeout
// ends it.
func eventually(t testing.TB, s *store.Store, wanted func(*store.View) bool) {
	t.Helper()
	view, watch := s.Watch()
	defer watch.Close()
	for !wanted(view) {
		if _, err := watch.Next(context.Background()); err != nil {
			t.Fatal(err)
		}
		view = s.View()
	}
}

func service(id string, spec *swarmv1.ServiceSpec) *swarmv1.Service {
	spec.Annotations = &swarmv1.Annotations{Name: id}
	return &swarmv1.Service{Id: id, Spec: spec, SpecVersion: &swarmv1.Version{}}
}

func readyNode(id string) *swarmv1.Node {
	return &swarmv1.Node{Id: id, Spec: &swarmv1.NodeSpec{}, Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY}}
}

// reportState stores a task's status as a node would report it.
func reportState(t testing.TB, s *store.Store, id, node string, state swarmv1.TaskState) {
	t.Helper()
	write(t, s, func(tx *store.Tx) error {
		task := store.Copy(tx.Tasks.Get(id))
		task.NodeId = node
		task.Status = &swarmv1.TaskStatus{State: state, Timestamp: timestamppb.Now()}
		return tx.Update(task)
	})
}

// updateSpec changes a service in the store as docker service update does.
func updateSpec(t testing.TB, s *store.Store, id string, change func(*swarmv1.ServiceSpec)) {
	t.Helper()
	write(t, s, func(tx *store.Tx) error {
		service := store.Copy(tx.Services.Get(id))
		service.PreviousSpec, service.PreviousSpecVersion = service.GetSpec(), service.GetSpecVersion()
		service.Spec = proto.Clone(service.GetSpec()).(*swarmv1.ServiceSpec)
		change(service.Spec)
		service.SpecVersion = service.GetMeta().GetVersion()
		service.UpdateStatus = nil
		return tx.Update(service)
	})
}

func wantedTasks(v *store.View, service string) []*swarmv1.Task {
	return slices.DeleteFunc(slices.Collect(v.Tasks.ByService(service)), func(t *swarmv1.Task) bool { return t.GetDesiredState() > stateComplete })
}

func TestRun_followsTheSpec(t *testing.T) {
	s := storetest.New(t)
	runLeader(t, s)
	create(t, s, readyNode("a"), readyNode("b"))
	create(t, s, service("web", replicated(3)), service("agent", global()))
	eventually(t, s, func(v *store.View) bool { return len(wantedTasks(v, "web")) == 3 && len(wantedTasks(v, "agent")) == 2 })

	write(t, s, func(tx *store.Tx) error {
		web := store.Copy(tx.Services.Get("web"))
		web.Spec = replicated(5)
		web.Spec.Annotations = tx.Services.Get("web").GetSpec().GetAnnotations()
		return tx.Update(web)
	})
	create(t, s, readyNode("c"))
	eventually(t, s, func(v *store.View) bool { return len(wantedTasks(v, "web")) == 5 && len(wantedTasks(v, "agent")) == 3 })

	lost := wantedTasks(s.View(), "web")[0]
	reportState(t, s, lost.GetId(), "a", stateRunning)
	write(t, s, func(tx *store.Tx) error {
		a := store.Copy(tx.Nodes.Get("a"))
		a.Status = &swarmv1.NodeStatus{State: swarmv1.NodeStatus_DOWN}
		return tx.Update(a)
	})
	eventually(t, s, func(v *store.View) bool {
		return v.Tasks.Get(lost.GetId()).GetDesiredState() == stateShutdown && len(wantedTasks(v, "web")) == 5
	})

	write(t, s, func(tx *store.Tx) error {
		if err := tx.Delete(tx.Services.Get("agent")); err != nil {
			return err
		}
		return tx.Delete(tx.Services.Get("web"))
	})
	eventually(t, s, func(v *store.View) bool { return v.Tasks.Len() == 1 }) // on the node that is down
	reportState(t, s, lost.GetId(), "a", stateOrphaned)
	eventually(t, s, func(v *store.View) bool { return v.Tasks.Len() == 0 })
}

// After another update and its rollback, the service has the planned spec again, but the parallelism
// of rollbacks applies.
func TestApply_skipsStepsIfTheUpdateHasBecomeARollback(t *testing.T) {
	s := storetest.New(t)
	create(t, s, service("web", replicated(1)))
	planned := s.View().Services.Get("web")
	write(t, s, func(tx *store.Tx) error {
		web := store.Copy(planned)
		web.UpdateStatus = &swarmv1.UpdateStatus{State: swarmv1.UpdateStatus_ROLLBACK_STARTED}
		return tx.Update(web)
	})
	stale, err := New(Config{Store: s}).apply(t.Context(), []action{
		{serviceID: "web", expected: planned, change: &reconciler.Change{Place: &swarmv1.Task{Id: "t", ServiceId: "web"}}},
	})
	if n := s.View().Tasks.Len(); err != nil || !stale["web"] || n > 0 {
		t.Errorf("got %d tasks, the stale services %v and the error %v; want no task, and web", n, stale, err)
	}
}

func TestApply_storesAFailedVersion(t *testing.T) {
	s := storetest.New(t)
	create(t, s, service("web", replicated(1)))
	planned := s.View().Services.Get("web")
	failed := store.Copy(planned)
	failed.SpecVersion, failed.FailedVersion = &swarmv1.Version{Index: 7}, &swarmv1.Version{Index: 7}
	_, err := New(Config{Store: s}).apply(t.Context(), []action{{serviceID: "web", expected: planned, service: failed}})
	if stored := s.View().Services.Get("web"); err != nil || !swarmv1.HasFailedVersion(stored) {
		t.Errorf("got %v, %v", stored, err)
	}
}

// A task that answers is not stopped for one that does not, and the plan took it for one that does not.
func TestApply_keepsATaskThatHasBegunToAnswerAfterThePlan(t *testing.T) {
	s := storetest.New(t)
	planned := &swarmv1.Task{
		Id: "old", ServiceId: "web", DesiredState: swarmv1.TaskState_RUNNING,
		Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING, Message: extension.Awaited.Message()},
	}
	create(t, s, service("web", replicated(1)), planned)
	write(t, s, func(tx *store.Tx) error {
		answering := store.Copy(tx.Tasks.Get("old"))
		answering.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING, Message: extension.Ready.Message()}
		return tx.Update(answering)
	})
	stop := &reconciler.Change{Stop: []reconciler.Stop{{Task: planned}}}
	stale, err := New(Config{Store: s}).apply(t.Context(), []action{
		{serviceID: "web", expected: s.View().Services.Get("web"), change: stop},
	})
	state := s.View().Tasks.Get("old").GetDesiredState()
	if err != nil || !stale["web"] || state != swarmv1.TaskState_RUNNING {
		t.Errorf("got the desired state %v, the stale services %v and the error %v; want RUNNING, and web", state, stale, err)
	}
}

func TestRun_endsWithAnErrorWhenItCannotWrite(t *testing.T) {
	s := storetest.New(t)
	create(t, s, readyNode("a"), service("web", replicated(1)))
	s.Follow()
	if err := New(Config{Store: s}).Run(t.Context()); !errors.Is(err, store.ErrNotLeader) {
		t.Errorf("Run returned %v", err)
	}
}

// A slot that survived a scale-down would not count towards the parallelism of the update in the same plan.
func TestApply_discardsATaskThatWasAssignedAfterThePlan(t *testing.T) {
	s := storetest.New(t)
	create(t, s, readyNode("a"), service("web", replicated(2)))
	o, q := New(Config{Store: s}), newWorkqueue(s.View(), time.Now())
	if err := o.reconcileServices(t.Context(), q, []string{"web"}); err != nil {
		t.Fatal(err)
	}
	updateSpec(t, s, "web", scale(0))
	plan := planNow(o, q, "web", time.Now())
	assigned := wantedTasks(s.View(), "web")[0].GetId()
	reportState(t, s, assigned, "a", stateAssigned)
	if _, err := o.apply(t.Context(), actionsOf("web", s.View().Services.Get("web"), plan)); err != nil {
		t.Fatal(err)
	}
	left := s.View().Tasks
	if state := left.Get(assigned).GetDesiredState(); left.Len() != 1 || state != swarmv1.TaskState_REMOVE {
		t.Errorf("%d tasks are left, and the assigned one is to be %v; want only that one, to be REMOVE", left.Len(), state)
	}
}

func TestReconcileServices_boundsARound(t *testing.T) {
	const half = maxActions / 2
	s := storetest.New(t)
	services := []string{"a", "b", "c"}
	for _, id := range services {
		create(t, s, service(id, replicated(half)))
	}
	o, q := New(Config{Store: s}), newWorkqueue(s.View(), time.Now())
	for _, want := range [][]int{{half, half, 0}, {half, half, half}} {
		due, _ := q.dequeue(time.Now())
		if err := o.reconcileServices(t.Context(), q, due); err != nil {
			t.Fatal(err)
		}
		for i, id := range services {
			if got := len(wantedTasks(s.View(), id)); got != want[i] {
				t.Fatalf("service %s has %d tasks, want %d", id, got, want[i])
			}
		}
	}
}
