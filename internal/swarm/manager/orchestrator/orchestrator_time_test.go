package orchestrator

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

func updateState(s *store.Store, id string) swarmv1.UpdateStatus_UpdateState {
	return s.View().Services.Get(id).GetUpdateStatus().GetState()
}

func TestRun_updatesStepByStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storetest.New(t)
		nodes := &agents{store: s, nodes: []string{"a", "b"}}
		defer nodes.run(t)()
		defer runLeader(t, s)()
		create(t, s, readyNode("a"), readyNode("b"), service("web", updating(4, &swarmv1.UpdateConfig{Parallelism: 2, Delay: seconds(10), Monitor: seconds(5)})))
		synctest.Wait()
		if !runningTasks(s.View(), 4) {
			t.Fatal("the service has no running tasks")
		}
		updateSpec(t, s, "web", newImage)
		synctest.Wait()
		for _, want := range []struct {
			after time.Duration
			state swarmv1.UpdateStatus_UpdateState
			fresh int
		}{
			{0, swarmv1.UpdateStatus_UPDATING, 2},
			{9 * time.Second, swarmv1.UpdateStatus_UPDATING, 2},
			{time.Second, swarmv1.UpdateStatus_UPDATING, 4},
			{9 * time.Second, swarmv1.UpdateStatus_UPDATING, 4},
			{time.Second, swarmv1.UpdateStatus_COMPLETED, 4},
		} {
			time.Sleep(want.after)
			synctest.Wait()
			fresh := 0
			for task := range s.View().Tasks.All() {
				if tasks.Running(task) && task.GetSpec().GetContainer().GetImage() == "web:1+" {
					fresh++
				}
			}
			if got := updateState(s, "web"); got != want.state || fresh != want.fresh {
				t.Fatalf("%v with %d new tasks, want %v with %d", got, fresh, want.state, want.fresh)
			}
		}
	})
}

// Slots with failed tasks are updated first, because they need new tasks anyway. The others wait
// until those run.
func TestRun_updatesAServiceWithFailedTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storetest.New(t)
		nodes := &agents{store: s, nodes: []string{"a"}}
		defer nodes.run(t)()
		create(t, s, readyNode("a"), service("web", updating(3, &swarmv1.UpdateConfig{Parallelism: 1})))
		stop := runLeader(t, s)
		synctest.Wait()
		stop()
		if err := s.Update(t.Context(), func(tx *store.Tx) error {
			for task := range tx.Tasks.ByService("web") {
				failed := store.Copy(task)
				failed.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_FAILED}
				return tx.Update(failed)
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		updateSpec(t, s, "web", newImage)
		defer runLeader(t, s)()
		time.Sleep(time.Minute)
		if got := updateState(s, "web"); got != swarmv1.UpdateStatus_COMPLETED {
			t.Errorf("the update status is %v, want COMPLETED", got)
		}
	})
}

func TestRun_resumesAPausedUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storetest.New(t)
		nodes := &agents{store: s, nodes: []string{"a"}}
		defer nodes.run(t)()
		defer runLeader(t, s)()
		create(t, s, readyNode("a"), service("web", updating(2, &swarmv1.UpdateConfig{Parallelism: 1})))
		synctest.Wait()
		change := func(status *swarmv1.UpdateStatus, spec func(*swarmv1.ServiceSpec)) {
			if err := s.Update(t.Context(), func(tx *store.Tx) error {
				service := store.Copy(tx.Services.Get("web"))
				service.UpdateStatus = status
				if spec != nil {
					service.Spec = proto.CloneOf(service.GetSpec())
					service.SpecVersion = &swarmv1.Version{Index: 7}
					spec(service.GetSpec())
				}
				return tx.Update(service)
			}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		change(&swarmv1.UpdateStatus{State: swarmv1.UpdateStatus_PAUSED}, newImage)
		time.Sleep(time.Hour)
		if s.View().Tasks.Len() != 2 {
			t.Fatal("a paused update continued")
		}
		change(nil, nil)
		time.Sleep(time.Minute)
		if got := updateState(s, "web"); got != swarmv1.UpdateStatus_COMPLETED {
			t.Errorf("the update status is %v, want COMPLETED", got)
		}
	})
}

func TestRun_stopsTheOldTaskOnceTheNewOneRunsIfThatStartsFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storetest.New(t)
		nodes := &agents{store: s, nodes: []string{"a", "b"}}
		defer nodes.run(t)()
		defer runLeader(t, s)()
		create(t, s, readyNode("a"), readyNode("b"), service("web", updating(3, &swarmv1.UpdateConfig{Order: swarmv1.UpdateConfig_START_FIRST})))
		synctest.Wait()
		updateSpec(t, s, "web", newImage)
		synctest.Wait()
		if !runningTasks(s.View(), 3) || s.View().Tasks.Len() != 6 {
			t.Error("want 3 running new tasks and 3 stopped old ones")
		}
		time.Sleep(5 * time.Second) // the default monitor period
		synctest.Wait()
		if got := updateState(s, "web"); got != swarmv1.UpdateStatus_COMPLETED {
			t.Errorf("the update status is %v, want COMPLETED", got)
		}
	})
}

func TestRun_continuesAfterALeaderChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storetest.New(t)
		nodes := &agents{store: s, nodes: []string{"a"}}
		defer nodes.run(t)()
		stop := runLeader(t, s)
		spec := restarting(&swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_ANY, Delay: seconds(10), MaxAttempts: 1})
		create(t, s, readyNode("a"), service("web", spec))
		synctest.Wait()
		fail := func() {
			for task := range s.View().Tasks.All() {
				if tasks.Running(task) {
					reportState(t, s, task.GetId(), "a", stateFailed)
				}
			}
			synctest.Wait()
		}
		fail()
		time.Sleep(7 * time.Second)
		stop()
		time.Sleep(time.Second)
		stop = runLeader(t, s)
		time.Sleep(2*time.Second - time.Nanosecond)
		synctest.Wait()
		if runningTasks(s.View(), 1) {
			t.Fatal("the task was started too early")
		}
		time.Sleep(time.Nanosecond)
		synctest.Wait()
		if !runningTasks(s.View(), 1) {
			t.Fatal("the task was not started when its restart delay was over")
		}
		stop()
		defer runLeader(t, s)()
		fail()
		time.Sleep(time.Hour)
		synctest.Wait()
		if got := s.View().Tasks.Len(); got != 2 {
			t.Errorf("got %d tasks, want 2: the new leader doesn't count previous attempts", got)
		}
	})
}

func TestRun_writesNothingOnceItHasEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storetest.New(t)
		for range 3 {
			runLeader(t, s)()
		}
		create(t, s, readyNode("a"), service("web", replicated(3)))
		time.Sleep(time.Hour)
		synctest.Wait()
		if got := s.View().Tasks.Len(); got != 0 {
			t.Fatalf("%d tasks were created by a manager that isn't the leader", got)
		}
		defer runLeader(t, s)()
		synctest.Wait()
		if got := s.View().Tasks.Len(); got != 3 {
			t.Errorf("%d tasks, want 3", got)
		}
	})
}

func TestRun_writesAnUpdateOfManyTasksInFewTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 1000
		s := storetest.New(t)
		nodes := &agents{store: s, nodes: []string{"a", "b"}}
		defer nodes.run(t)()
		defer runLeader(t, s)()
		create(t, s, readyNode("a"), readyNode("b"), service("web", updating(n, &swarmv1.UpdateConfig{})))
		time.Sleep(time.Minute)
		synctest.Wait()
		before := s.View().Version()
		updateSpec(t, s, "web", func(spec *swarmv1.ServiceSpec) { spec.Task.ForceUpdate++ })
		time.Sleep(time.Minute)
		synctest.Wait()
		if got := updateState(s, "web"); got != swarmv1.UpdateStatus_COMPLETED || !runningTasks(s.View(), n) {
			t.Fatalf("the update status is %v, want COMPLETED with all tasks running", got)
		}
		if took := s.View().Version() - before; took > n/10 {
			t.Errorf("the update took %d transactions, want at most %d", took, n/10)
		}
	})
}

// Global services on the same nodes do not affect each other.
func TestRun_keepsGlobalServicesApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storetest.New(t)
		defer runLeader(t, s)()
		once := global()
		once.Task.Restart = &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_NONE}
		create(t, s, readyNode("a"), service("once", once))
		eventually(t, s, func(v *store.View) bool { return len(wantedTasks(v, "once")) == 1 })
		create(t, s, service("always", global()))
		eventually(t, s, func(v *store.View) bool { return len(wantedTasks(v, "always")) == 1 })
		for _, id := range []string{"once", "always"} {
			reportState(t, s, wantedTasks(s.View(), id)[0].GetId(), "a", stateFailed)
		}
		eventually(t, s, func(v *store.View) bool {
			return len(wantedTasks(v, "once")) == 0 && len(wantedTasks(v, "always")) == 1 && v.Tasks.Len() == 3
		})
	})
}
