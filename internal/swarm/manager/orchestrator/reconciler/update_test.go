package reconciler

import (
	"strings"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

func updating(n uint64, c *swarmv1.UpdateConfig) *swarmv1.ServiceSpec {
	s := replicated(n)
	s.Update, s.Rollback = c, c
	s.Task.Restart = &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_ANY, Delay: seconds(1)}
	return s
}

// newImage changes the image of a service, so that its tasks must be replaced.
func newImage(s *swarmv1.ServiceSpec) { s.GetTask().GetContainer().Image += "+" }

func (w *swarm) expectUpdate(state swarmv1.UpdateStatus_UpdateState, message string) {
	w.t.Helper()
	if got := w.service.GetUpdateStatus(); got.GetState() != state || !strings.HasPrefix(got.GetMessage(), message) {
		w.t.Fatalf("the update's status is %v %q, want %v %q; tasks:\n%s", got.GetState(), got.GetMessage(), state, message, w)
	}
}

// countUpdated returns the number of running tasks with the service's current spec.
func (w *swarm) countUpdated() (fresh int) {
	for _, t := range w.tasks {
		if tasks.Running(t) && t.GetDesiredState() == stateRunning && t.GetSpecVersion().GetIndex() == w.service.GetSpecVersion().GetIndex() {
			fresh++
		}
	}
	return fresh
}

func TestUpdate_replacesOneTaskAfterTheOther(t *testing.T) {
	w := newSwarm(t, replicated(3), "a", "b", "c")
	w.work()
	w.updateSpec(newImage)
	w.settle()
	w.expectUpdate(swarmv1.UpdateStatus_UPDATING, "update in progress")
	w.expect("1 a RUNNING/RUNNING", "1 - READY/NEW", "2 b RUNNING/RUNNING", "3 c RUNNING/RUNNING")
	w.report(w.of(1), stateReady) // nothing happens until the old one has stopped
	w.settle()
	w.expect("1 a SHUTDOWN/RUNNING", "1 - READY/READY", "2 b RUNNING/RUNNING", "3 c RUNNING/RUNNING")
}

func TestUpdate_keepsToItsParallelismAndDelay(t *testing.T) {
	w := newSwarm(t, updating(5, &swarmv1.UpdateConfig{Parallelism: 2, Delay: seconds(10), Monitor: seconds(5)}), "a", "b", "c")
	w.work()
	w.updateSpec(newImage)
	for _, want := range []int{2, 2, 4, 4, 5} {
		w.work()
		if got := w.countUpdated(); got != want {
			t.Fatalf("%d tasks have the new spec, want %d", got, want)
		}
		w.pass(5 * time.Second)
	}
	w.expectUpdate(swarmv1.UpdateStatus_UPDATING, "")
	w.pass(5 * time.Second)
	w.expectUpdate(swarmv1.UpdateStatus_COMPLETED, "update completed")
}

func TestUpdate_ofAllAtOnce(t *testing.T) {
	w := newSwarm(t, updating(100, &swarmv1.UpdateConfig{}), "a", "b", "c")
	w.work()
	w.updateSpec(func(s *swarmv1.ServiceSpec) { s.GetTask().ForceUpdate++ })
	w.work()
	if w.countUpdated() != 100 {
		t.Fatalf("%d tasks have the new spec, want all 100", w.countUpdated())
	}
	w.pass(5 * time.Second)
	w.expectUpdate(swarmv1.UpdateStatus_COMPLETED, "update completed")
}

func TestUpdate_startsFirstAndStopsThen(t *testing.T) {
	w := newSwarm(t, updating(1, &swarmv1.UpdateConfig{Parallelism: 1, Order: swarmv1.UpdateConfig_START_FIRST}), "a")
	w.work()
	w.updateSpec(newImage)
	w.settle()
	w.expect("1 a RUNNING/RUNNING", "1 - RUNNING/NEW")
	fresh := w.report(w.of(1), stateReady)
	w.settle()
	w.expect("1 a RUNNING/RUNNING", "1 - RUNNING/READY")
	w.report(fresh, stateRunning)
	w.settle()
	w.expect("1 a SHUTDOWN/RUNNING", "1 - RUNNING/RUNNING")
}

func TestUpdate_thatStartsFirstKeepsTheOldTaskWhileNewOnesFail(t *testing.T) {
	w := newSwarm(t, updating(1, &swarmv1.UpdateConfig{Parallelism: 1, Order: swarmv1.UpdateConfig_START_FIRST, FailureAction: swarmv1.UpdateConfig_CONTINUE}), "a")
	w.work()
	w.updateSpec(newImage)
	for range 4 {
		w.settle()
		w.report(w.of(1), stateRejected)
		w.pass(time.Second)
		if old := w.tasks[0]; old.GetDesiredState() != stateRunning || !tasks.Running(old) {
			t.Fatalf("the old task was stopped before a new one runs:\n%s", w)
		}
	}
	w.work()
	if w.countUpdated() != 1 {
		t.Fatalf("the new task doesn't run:\n%s", w)
	}
	if old := w.tasks[0]; old.GetDesiredState() != stateShutdown {
		t.Fatalf("the old task still runs after the new one has started:\n%s", w)
	}
}

func TestUpdate_failureActions(t *testing.T) {
	for _, c := range []struct {
		name    string
		config  *swarmv1.UpdateConfig
		lasts   time.Duration
		state   swarmv1.UpdateStatus_UpdateState
		message string
		fresh   int // after enough time for everything to happen
	}{
		{"pauses when a new task fails before it runs", &swarmv1.UpdateConfig{Parallelism: 1}, 0, swarmv1.UpdateStatus_PAUSED, "update paused due to failure or early termination of task t", 0},
		{"pauses when a new task fails while it is watched", &swarmv1.UpdateConfig{Parallelism: 1, Monitor: seconds(30)}, 29 * time.Second, swarmv1.UpdateStatus_PAUSED, "update paused due to failure or early termination of task t", 1},
		{"continues when a new task fails later", &swarmv1.UpdateConfig{Parallelism: 1, Monitor: seconds(2), Delay: seconds(5)}, 3 * time.Second, swarmv1.UpdateStatus_COMPLETED, "update completed", 4},
		{"continues with the failure action continue", &swarmv1.UpdateConfig{Parallelism: 1, FailureAction: swarmv1.UpdateConfig_CONTINUE}, 0, swarmv1.UpdateStatus_COMPLETED, "update completed", 4},
		{"continues while few enough tasks fail", &swarmv1.UpdateConfig{Parallelism: 1, MaxFailureRatio: 0.25}, 0, swarmv1.UpdateStatus_COMPLETED, "update completed", 4},
		{"rolls back", &swarmv1.UpdateConfig{Parallelism: 1, FailureAction: swarmv1.UpdateConfig_ROLLBACK}, 0, swarmv1.UpdateStatus_ROLLBACK_COMPLETED, "rollback completed", 4},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newSwarm(t, updating(4, c.config), "a", "b")
			w.work()
			w.updateSpec(newImage)
			w.settle()
			failing := w.of(1)
			if c.lasts > 0 {
				w.report(w.tasks[0], stateShutdown)
				w.settle()
				failing = w.report(failing, stateRunning)
				w.pass(c.lasts)
			}
			w.report(failing, stateFailed)
			for range 40 {
				w.work()
				w.pass(time.Second)
			}
			w.expectUpdate(c.state, c.message)
			if got := w.countUpdated(); got != c.fresh {
				t.Errorf("%d tasks have the current spec, want %d:\n%s", got, c.fresh, w)
			}
		})
	}
}

func TestUpdate_thatRollsBackSaysWhyAndTakesThePreviousSpec(t *testing.T) {
	w := newSwarm(t, updating(3, &swarmv1.UpdateConfig{Parallelism: 1, FailureAction: swarmv1.UpdateConfig_ROLLBACK}), "a")
	w.work()
	w.updateSpec(newImage)
	w.prepare(1)
	failed := w.report(w.of(1), stateFailed)
	w.plan()
	w.expectUpdate(swarmv1.UpdateStatus_ROLLBACK_STARTED, "update rolled back due to failure or early termination of task "+failed.GetId())
	if s := w.service; s.GetSpec().GetTask().GetContainer().GetImage() != "web:1" || s.GetPreviousSpec() != nil || s.GetSpecVersion().GetIndex() != 1 {
		t.Errorf("the service has the wrong spec after the rollback started: %v", s)
	}
	w.settle()
	w.report(w.of(1), stateFailed)
	w.settle()
	w.expectUpdate(swarmv1.UpdateStatus_ROLLBACK_PAUSED, "rollback paused due to failure or early termination of task ")
}

func TestUpdate_pausesIfThePreviousSpecNeedsSomethingThatWasRemoved(t *testing.T) {
	w := newSwarm(t, updating(1, &swarmv1.UpdateConfig{FailureAction: swarmv1.UpdateConfig_ROLLBACK}), "a")
	w.work()
	w.updateSpec(newImage)
	w.work()
	w.obstacle = "secret key has been removed"
	failed := w.report(w.of(1), stateFailed)
	w.settle()
	w.expectUpdate(swarmv1.UpdateStatus_PAUSED, "update paused due to failure or early termination of task "+
		failed.GetId()+"; it cannot be rolled back, because secret key has been removed")
}

func TestUpdate_countsFailuresUntilThereAreTooMany(t *testing.T) {
	w := newSwarm(t, updating(4, &swarmv1.UpdateConfig{Parallelism: 1, MaxFailureRatio: 0.25}), "a")
	w.work()
	w.updateSpec(newImage)
	w.settle()
	w.report(w.of(1), stateFailed)
	w.work()
	w.expectUpdate(swarmv1.UpdateStatus_UPDATING, "")
	clear(w.ran) // another leader has taken over
	w.pass(time.Second)
	w.work()
	w.report(w.of(2), stateFailed)
	w.settle()
	w.expectUpdate(swarmv1.UpdateStatus_PAUSED, "")
}

func TestUpdate_thatIsPausedKeepsEachSlotsVersion(t *testing.T) {
	w := newSwarm(t, updating(3, &swarmv1.UpdateConfig{Parallelism: 1}), "a")
	w.work()
	stopped := w.of(1)
	w.updateSpec(newImage)
	w.prepare(1)
	w.report(stopped, stateShutdown)
	w.settle()
	w.report(w.of(1), stateFailed)
	w.pass(time.Minute)
	w.work()
	w.pass(time.Minute)
	if w.countUpdated() != 1 {
		t.Fatalf("%d tasks have the new spec, want only the one that had to be replaced:\n%s", w.countUpdated(), w)
	}
	w.report(w.of(3), stateFailed)
	w.pass(time.Minute)
	w.work()
	if w.countUpdated() != 1 || !tasks.Running(w.of(3)) {
		t.Fatalf("%d tasks have the new spec, want 1 and all running:\n%s", w.countUpdated(), w)
	}
	w.updateSpec(newImage) // continues with the next update
	for range 5 {
		w.work()
		w.pass(5 * time.Second)
	}
	w.expectUpdate(swarmv1.UpdateStatus_COMPLETED, "")
}

func TestUpdate_restartsNoTaskWithoutNeed(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*swarmv1.ServiceSpec)
		fresh  bool
	}{
		{"by scaling", func(s *swarmv1.ServiceSpec) { s.GetReplicated().Replicas = 2 }, false},
		{"by an update with the same spec", func(s *swarmv1.ServiceSpec) {
			s.GetTask().Resources = &swarmv1.ResourceRequirements{Limits: &swarmv1.Resources{}}
			s.Endpoint = &swarmv1.EndpointSpec{}
		}, false},
		{"by other credentials for the registry", func(s *swarmv1.ServiceSpec) {
			s.GetTask().GetContainer().PullOptions = &swarmv1.ContainerSpec_PullOptions{RegistryAuth: "new"}
		}, false},
		{"by constraints that the node meets", constrain("node.id==a"), false},
		{"unless the node does not meet the constraints", constrain("node.id!=a"), true},
		{"unless a delay of zero takes the place of the default", func(s *swarmv1.ServiceSpec) {
			s.GetTask().Restart = &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_ANY, Delay: seconds(0)}
		}, true},
		{"unless another port is published", func(s *swarmv1.ServiceSpec) {
			s.Endpoint = &swarmv1.EndpointSpec{Ports: []*swarmv1.PortConfig{{TargetPort: 80}}}
		}, true},
		{"unless forced", func(s *swarmv1.ServiceSpec) { s.GetTask().ForceUpdate++ }, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newSwarm(t, replicated(1), "a")
			w.work()
			w.updateSpec(c.change)
			w.settle()
			if updates := w.service.GetUpdateStatus() != nil; updates != c.fresh || (w.of(1) != w.tasks[0]) != c.fresh {
				t.Errorf("the update replaces tasks: %v, want %v:\n%s", updates, c.fresh, w)
			}
		})
	}
}

func constrain(to string) func(*swarmv1.ServiceSpec) {
	return func(s *swarmv1.ServiceSpec) { s.GetTask().Placement = &swarmv1.Placement{Constraints: []string{to}} }
}

func TestUpdate_replacesWhatWaitsForImpossibleConstraints(t *testing.T) {
	spec := replicated(1)
	constrain("node.id==nowhere")(spec)
	w := newSwarm(t, spec, "a")
	w.settle()
	w.updateSpec(constrain("node.id==a"))
	w.settle()
	w.expect("1 - RUNNING/NEW")
	if got := w.tasks[0].GetSpecVersion().GetIndex(); got != 2 {
		t.Errorf("the task has the spec version %d, want 2", got)
	}
}

func TestUpdate_onDemandRollsBackWithItsOwnConfiguration(t *testing.T) {
	spec := updating(4, &swarmv1.UpdateConfig{Parallelism: 1})
	spec.Rollback = &swarmv1.UpdateConfig{}
	w := newSwarm(t, spec, "a")
	w.work()
	w.updateSpec(newImage)
	w.service.UpdateStatus = &swarmv1.UpdateStatus{State: swarmv1.UpdateStatus_ROLLBACK_STARTED, Message: "manually requested rollback"}
	w.work()
	w.expectUpdate(swarmv1.UpdateStatus_ROLLBACK_STARTED, "manually requested rollback")
	if w.countUpdated() != 4 {
		t.Fatalf("%d tasks have the new spec, want all 4", w.countUpdated())
	}
	w.pass(5 * time.Second)
	w.expectUpdate(swarmv1.UpdateStatus_ROLLBACK_COMPLETED, "rollback completed")
}

func TestUpdate_thatStartsFirstNeverHasThreeTasksInASlot(t *testing.T) {
	w := newSwarm(t, updating(1, &swarmv1.UpdateConfig{Parallelism: 1, Order: swarmv1.UpdateConfig_START_FIRST}), "a")
	w.work()
	w.updateSpec(newImage)
	w.settle()
	w.report(w.of(1), stateAssigned)
	w.updateSpec(newImage)
	w.settle()
	w.expect("1 a RUNNING/RUNNING", "1 - SHUTDOWN/ASSIGNED", "1 - READY/NEW")
}

func TestUpdate_keepsToItsParallelismWhenTheServiceIsScaledMeanwhile(t *testing.T) {
	w := newSwarm(t, updating(4, &swarmv1.UpdateConfig{Parallelism: 1}), "a")
	w.work()
	w.updateSpec(newImage)
	w.settle()
	w.updateSpec(scale(5))
	w.settle()
	w.expect("1 a RUNNING/RUNNING", "1 - READY/NEW", "2 a RUNNING/RUNNING", "3 a RUNNING/RUNNING", "4 a RUNNING/RUNNING", "5 - RUNNING/NEW")
	for range 3 {
		w.work()
		w.pass(5 * time.Second)
	}
	w.expectUpdate(swarmv1.UpdateStatus_COMPLETED, "")
	if w.countUpdated() == 0 || len(w.left()) != 5 {
		t.Errorf("the update didn't continue:\n%s", w)
	}
}

// Slots that are being updated count even if the history limit is 0.
func TestUpdate_keepsToItsParallelismWithoutAHistory(t *testing.T) {
	w := newSwarm(t, updating(3, &swarmv1.UpdateConfig{Parallelism: 1}), "a")
	w.cluster.Spec.Orchestration.TaskHistoryRetentionLimit = 0
	w.work()
	w.updateSpec(newImage)
	w.settle()
	w.updateSpec(scale(4))
	w.report(w.tasks[0], stateShutdown)
	w.settle()
	w.expect("1 a SHUTDOWN/SHUTDOWN", "1 - RUNNING/NEW", "2 a RUNNING/RUNNING", "3 a RUNNING/RUNNING", "4 - RUNNING/NEW")
	for range 3 {
		w.work()
		w.pass(5 * time.Second)
	}
	w.expectUpdate(swarmv1.UpdateStatus_COMPLETED, "")
	w.expect("1 a RUNNING/RUNNING", "2 a RUNNING/RUNNING", "3 a RUNNING/RUNNING", "4 a RUNNING/RUNNING")
}

// The new task's reason may be outdated, so it only shows that the scheduler has found no node.
func TestUpdate_thatStartsFirstStopsTheOldTaskOnceItBlocksTheNewOne(t *testing.T) {
	for why, stops := range map[string]bool{
		"no suitable node (host-mode port already in use on 1 node)": true,
		"no suitable node (insufficient resources on 1 node)":        true,
		"waits for service db, which has no healthy task":            false,
	} {
		for name, spec := range map[string]*swarmv1.ServiceSpec{"a slot": replicated(1), "a node": global()} {
			t.Run(name+": "+why, func(t *testing.T) {
				spec.Update = &swarmv1.UpdateConfig{Parallelism: 1, Order: swarmv1.UpdateConfig_START_FIRST}
				w := newSwarm(t, spec, "a")
				w.work()
				old := w.tasks[0]
				w.updateSpec(newImage)
				w.settle()
				w.report(w.tasks[1], swarmv1.TaskState_PENDING).Status.Err = why
				if w.settle(); w.stopped(old) {
					t.Fatalf("the old task was stopped although it blocks nothing:\n%s", w)
				}
				if stops && !w.again.Equal(w.now.Add(recheckBlocked)) {
					t.Errorf("the next plan is at %v, want it %v after %v", w.again, recheckBlocked, w.now)
				}
				w.blocked = true
				if w.settle(); w.stopped(old) {
					t.Fatalf("the old task was stopped before the new one is prepared:\n%s", w)
				}
				w.report(w.tasks[1], stateReady)
				if w.settle(); w.stopped(old) != stops {
					t.Errorf("the old task was stopped: %v, want %v:\n%s", !stops, stops, w)
				}
			})
		}
	}
}

// While new tasks use up their attempts, the old one stays in service. If it fails too, new tasks
// get no further attempts.
func TestUpdate_thatStartsFirstCountsAttemptsBesideTheOldTask(t *testing.T) {
	spec := updating(1, &swarmv1.UpdateConfig{Parallelism: 1, Order: swarmv1.UpdateConfig_START_FIRST, FailureAction: swarmv1.UpdateConfig_CONTINUE})
	spec.Task.Restart.MaxAttempts = 1
	w := newSwarm(t, spec, "a")
	w.work()
	w.updateSpec(newImage)
	for range 2 {
		w.settle()
		w.report(w.of(1), stateRejected)
		w.pass(time.Minute)
	}
	w.report(w.tasks[0], stateFailed)
	w.pass(time.Minute)
	if w.names != 3 {
		t.Errorf("%d tasks were created, want 3:\n%s", w.names, w)
	}
}

func TestUpdate_beginsWhileTheOnlyReplicaWaitsForItsRestart(t *testing.T) {
	w := newSwarm(t, updating(1, &swarmv1.UpdateConfig{}), "a")
	w.work()
	w.report(w.of(1), stateFailed)
	w.settle()
	w.updateSpec(newImage)
	w.work()
	w.expectUpdate(swarmv1.UpdateStatus_UPDATING, "update in progress")
	w.report(w.of(1), stateFailed)
	w.settle()
	w.expectUpdate(swarmv1.UpdateStatus_PAUSED, "update paused")
}

func TestUpdate_judgesTheNextTaskIfOneEndsWithItsEngine(t *testing.T) {
	config := &swarmv1.UpdateConfig{Parallelism: 1, Monitor: seconds(60), FailureAction: swarmv1.UpdateConfig_ROLLBACK}
	w := newSwarm(t, updating(1, config), "a")
	w.work()
	w.updateSpec(newImage)
	w.work()
	w.pass(50 * time.Second)

	w.report(w.of(1), stateFailed).Status.Err = extension.ExitMessage(143, extension.MessageEngineStopped)
	w.work()
	w.pass(50 * time.Second)
	w.expectUpdate(swarmv1.UpdateStatus_UPDATING, "update in progress")

	w.report(w.of(1), stateFailed)
	w.settle()
	w.expectUpdate(swarmv1.UpdateStatus_ROLLBACK_STARTED, "update rolled back")
}

func TestUpdate_failsIfATaskEndsWithItsEngineAndGetsNoReplacement(t *testing.T) {
	spec := updating(1, &swarmv1.UpdateConfig{Parallelism: 1, Monitor: seconds(60)})
	spec.Task.Restart.Condition = swarmv1.RestartPolicy_NONE
	w := newSwarm(t, spec, "a")
	w.work()
	w.updateSpec(newImage)
	w.work()

	w.report(w.of(1), stateFailed).Status.Err = extension.MessageEngineStopped
	w.settle()
	w.expectUpdate(swarmv1.UpdateStatus_PAUSED, "update paused")
}
