package reconciler

import (
	"slices"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

func startFirst(n uint64) *swarmv1.ServiceSpec {
	return updating(n, &swarmv1.UpdateConfig{
		Parallelism: 1, Monitor: seconds(7), Order: swarmv1.UpdateConfig_START_FIRST, FailureAction: swarmv1.UpdateConfig_ROLLBACK,
	})
}

func (w *swarm) stopped(t *swarmv1.Task) bool {
	for _, now := range w.tasks {
		if now.GetId() == t.GetId() {
			return now.GetDesiredState() > stateComplete
		}
	}
	return true
}

func TestUpdate_stopsTheOldTaskOnceTheNewOneIsReady(t *testing.T) {
	for _, c := range []struct {
		name, says string
		after      time.Duration
	}{
		{"it is ready", extension.Ready.Message(), 0},
		{"without a report of its readiness", extension.Started.Message(), 7 * time.Second},
		{"with an agent that reports no readiness", "", 7 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newSwarm(t, startFirst(1), "a", "b")
			w.work()
			good, began := w.tasks[0], w.now
			w.says = c.says
			w.updateSpec(newImage)
			w.work()
			for !w.stopped(good) {
				if w.again.IsZero() {
					t.Fatalf("the old task was never stopped:\n%s", w)
				}
				w.pass(w.again.Sub(w.now))
			}
			if took := w.now.Sub(began); took != c.after {
				t.Errorf("the old task was stopped after %s, want %s", took, c.after)
			}
		})
	}
	t.Run("one task whose ports accept no connections says nothing about the next", func(t *testing.T) {
		w := newSwarm(t, startFirst(3), "a", "b")
		w.says = extension.Awaited.Message()
		w.work()
		good, began := w.tasks[:3:3], w.now
		w.updateSpec(newImage)
		w.work()
		for slices.ContainsFunc(good, func(t *swarmv1.Task) bool { return !w.stopped(t) }) {
			if w.again.IsZero() {
				t.Fatalf("the old tasks were never stopped:\n%s", w)
			}
			w.pass(w.again.Sub(w.now))
			w.work()
		}
		if took, want := w.now.Sub(began), 3*7*time.Second; took < want {
			t.Errorf("the old tasks were stopped after %s, want %s", took, want)
		}
	})
	t.Run("it accepts connections after a while", func(t *testing.T) {
		w := newSwarm(t, startFirst(1), "a", "b")
		w.work()
		good := w.tasks[0]
		w.says = extension.Awaited.Message()
		w.updateSpec(newImage)
		w.work()
		w.pass(3 * time.Second)
		if w.stopped(good) {
			t.Fatalf("the old task was stopped too early:\n%s", w)
		}
		w.says = extension.Ready.Message()
		w.report(w.of(1), stateRunning)
		w.settle()
		if !w.stopped(good) {
			t.Errorf("the old task still runs although the new one is ready:\n%s", w)
		}
	})
}

// Released agents report such a task as running unless it publishes ports.
func TestUpdate_keepsAnOldTaskThatAnswersIfTheNewOneNeverDoes(t *testing.T) {
	spec := startFirst(1)
	spec.Update.FailureAction = swarmv1.UpdateConfig_PAUSE
	w := newSwarm(t, spec, "a", "b")
	w.work()
	w.says = extension.Awaited.Message()
	w.updateSpec(newImage)
	w.work()
	for range 2 { // each deployment resumes the update
		w.pass(time.Hour)
		if w.stopped(w.tasks[0]) || w.service.GetUpdateStatus().GetState() != swarmv1.UpdateStatus_PAUSED {
			t.Fatalf("want a paused update and the old task, got %v:\n%s", w.service.GetUpdateStatus(), w)
		}
		w.service.UpdateStatus = nil
	}
}

func TestUpdate_keepsOldTasksIfNewOnesNeverGetReady(t *testing.T) {
	for _, says := range []string{extension.Awaited.Message(), extension.Started.Message(), ""} {
		w := newSwarm(t, startFirst(2), "a", "b")
		w.work()
		good := w.tasks[:2:2]
		w.says = says
		w.updateSpec(newImage)
		w.work()
		w.pass(2 * time.Second)
		for _, task := range w.tasks {
			if tasks.Running(task) && task.GetSpecVersion().GetIndex() == 2 {
				w.report(task, stateFailed)
			}
		}
		w.says = extension.Ready.Message()
		for range 10 {
			w.work()
			w.pass(5 * time.Second)
		}
		w.expectUpdate(swarmv1.UpdateStatus_ROLLBACK_COMPLETED, "rollback completed")
		for _, task := range good {
			if w.stopped(task) {
				t.Errorf("%q: an old task was stopped although no new one got ready:\n%s", says, w)
			}
		}
	}
}

// Agents also fail such a task if it does not accept connections. With stop-first they
// must not: it is the only task of its slot, and may be migrating its data.
func TestCreateReplacement_recordsThatTheOldTaskAcceptsConnections(t *testing.T) {
	for _, c := range []struct {
		says  string
		ports []*swarmv1.PortConfig
		want  bool
	}{
		{extension.Ready.Message(), []*swarmv1.PortConfig{{TargetPort: 80, PublishedPort: 80}}, true},
		{extension.Ready.Message(), nil, true}, // the image exposes a port
		{extension.Awaited.Message(), []*swarmv1.PortConfig{{TargetPort: 80, PublishedPort: 80}}, false},
		{extension.Started.Message(), []*swarmv1.PortConfig{{TargetPort: 80, PublishedPort: 80}}, false},
	} {
		for _, order := range []swarmv1.UpdateConfig_UpdateOrder{swarmv1.UpdateConfig_STOP_FIRST, swarmv1.UpdateConfig_START_FIRST} {
			spec := startFirst(1)
			spec.Update.Order, spec.Endpoint = order, &swarmv1.EndpointSpec{Ports: c.ports}
			w := newSwarm(t, spec, "a")
			w.says = c.says
			w.work()
			w.updateSpec(newImage)
			w.settle()
			want := c.want && order == swarmv1.UpdateConfig_START_FIRST
			if got := extension.NotesOf(w.of(1)).MustGetReady; got != want || extension.NotesOf(w.tasks[0]).MustGetReady {
				t.Errorf("update order %v, old task with message %q and ports %v: MustGetReady(new task) = %v, want %v", order, c.says, c.ports, got, want)
			}
		}
	}
}

// The old task was ready because its health check had passed, and may never have listened.
func TestCreateReplacement_withoutTheHealthCheckNeedNotAcceptConnections(t *testing.T) {
	spec := startFirst(1)
	spec.Endpoint = &swarmv1.EndpointSpec{Ports: []*swarmv1.PortConfig{{TargetPort: 80, PublishedPort: 80}}}
	spec.GetTask().GetContainer().Healthcheck = &swarmv1.HealthConfig{Test: []string{"CMD", "ok"}}
	w := newSwarm(t, spec, "a")
	w.says = extension.Ready.Message()
	w.work()
	w.updateSpec(func(s *swarmv1.ServiceSpec) { s.GetTask().GetContainer().Healthcheck = nil })
	w.settle()
	if extension.NotesOf(w.of(1)).MustGetReady {
		t.Error("the new task must accept connections, although the old one was only healthy")
	}
}

// If a second update never got ready, a third one must keep the task of the first, not of the
// second.
func TestUpdate_ofAnUpdateKeepsTheTaskThatIsReady(t *testing.T) {
	w := newSwarm(t, startFirst(1), "a", "b")
	w.work()
	good := w.tasks[0]
	w.says = extension.Awaited.Message()
	for range 2 {
		w.updateSpec(newImage)
		w.work()
		w.pass(time.Second)
	}
	if w.stopped(good) {
		t.Errorf("the running task was stopped:\n%s", w)
	}
}

func TestUpdate_waitsOnceIfNothingReportsReadiness(t *testing.T) {
	w := newSwarm(t, startFirst(10), "a", "b")
	w.work()
	began := w.now
	w.says = extension.Started.Message()
	w.updateSpec(newImage)
	for w.service.GetUpdateStatus().GetState() != swarmv1.UpdateStatus_COMPLETED {
		if w.work(); w.again.IsZero() {
			t.Fatalf("the update makes no progress:\n%s", w)
		}
		w.pass(max(0, w.again.Sub(w.now)))
	}
	if took := w.now.Sub(began); took > 15*time.Second {
		t.Errorf("the update took %s, want at most 15s", took)
	}
}

func TestDrain_startsTheNextTaskFirstIfUpdatesDo(t *testing.T) {
	for _, c := range []struct {
		name  string
		order swarmv1.UpdateConfig_UpdateOrder
		next  func(*swarm)
		stops bool
	}{
		{"it starts", swarmv1.UpdateConfig_START_FIRST, func(w *swarm) { w.report(w.of(1), swarmv1.TaskState_STARTING) }, false},
		{"it is ready", swarmv1.UpdateConfig_START_FIRST, func(w *swarm) { w.report(w.of(1), stateRunning) }, true},
		{"it fails", swarmv1.UpdateConfig_START_FIRST, func(w *swarm) { w.report(w.of(1), stateFailed) }, false},
		{"it waits for another service", swarmv1.UpdateConfig_START_FIRST, func(w *swarm) {
			w.report(w.of(1), swarmv1.TaskState_PENDING).Status.Err = extension.ServiceWait("job %s to complete", "migrate").Text
		}, false},
		{"it finds no node", swarmv1.UpdateConfig_START_FIRST, func(w *swarm) {
			unschedulable(w, w.of(1), extension.NoNodeWait("", "").Text)
		}, true},
		{"the node fails", swarmv1.UpdateConfig_START_FIRST, func(w *swarm) { w.changeNode("a", down) }, true},
		{"updates stop the old task first", swarmv1.UpdateConfig_STOP_FIRST, func(w *swarm) { w.advance(w.of(1)) }, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			spec := startFirst(1)
			spec.Update.Order = c.order
			w := newSwarm(t, spec, "a", "b")
			w.work()
			good := w.tasks[0]
			w.changeNode("a", drain)
			w.settle()
			if w.stopped(good) {
				t.Fatalf("the task on the drained node was stopped immediately:\n%s", w)
			}
			c.next(w)
			w.settle()
			if got := w.stopped(good); got != c.stops {
				t.Errorf("the old task was stopped: %v, want %v:\n%s", got, c.stops, w)
			}
		})
	}
}

// Both nodes are drained while a task is being replaced.
func TestDrain_keepsOneTaskOfASlot(t *testing.T) {
	w := newSwarm(t, startFirst(1), "a", "b", "c")
	w.work()
	w.changeNode("a", drain)
	w.says = extension.Awaited.Message()
	w.work()
	w.changeNode("b", drain)
	w.settle()
	w.expect("1 a RUNNING/RUNNING", "1 b SHUTDOWN/RUNNING", "1 - READY/NEW")
}

func TestDrain_keepsATaskThatAnswersIfAnUpdateOvertakesItsReplacement(t *testing.T) {
	w := newSwarm(t, startFirst(1), "a", "b")
	w.work()
	good := w.tasks[0]
	w.changeNode("a", drain)
	w.says = extension.Awaited.Message()
	w.work()
	w.updateSpec(newImage)
	if w.work(); w.stopped(good) {
		t.Errorf("the only task that answers is stopped:\n%s", w)
	}
}

func TestDrain_keepsATaskThatAnswersUntilTheLastAttemptHasFailed(t *testing.T) {
	for says, attempts := range map[string]int{extension.Ready.Message(): 3, extension.Started.Message(): 1} {
		spec := startFirst(1)
		spec.Task.Restart = &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_ANY, MaxAttempts: 2, Delay: seconds(5)}
		w := newSwarm(t, spec, "a", "b")
		w.says = says
		w.work()
		good := w.tasks[0]
		w.changeNode("a", drain)
		w.settle()
		for i := range attempts {
			if w.stopped(good) || tasks.Ended(w.of(1)) {
				t.Fatalf("%q: before attempt %d:\n%s", says, i+1, w)
			}
			w.advance(w.of(1))
			failed := w.report(w.of(1), stateRejected)
			if w.settle(); w.of(1).GetId() != failed.GetId() {
				t.Fatalf("%q: the next attempt does not wait for the restart delay:\n%s", says, w)
			}
			w.pass(5 * time.Second)
		}
		if !w.stopped(good) {
			t.Errorf("%q: the drained node keeps its task after %d attempts:\n%s", says, attempts, w)
		}
	}
}

func unschedulable(w *swarm, t *swarmv1.Task, why string) {
	w.report(t, swarmv1.TaskState_PENDING).Status.Err = why
}

func TestUpdate_makesRoomRatherThanLeaveTheZone(t *testing.T) {
	w := newSwarm(t, startFirst(1), "a", "b")
	w.work()
	old := w.of(1)
	w.zoneBlocked = true
	w.updateSpec(newImage)
	if w.settle(); !succeeds(w.of(1), old) {
		t.Fatalf("want a successor:\n%s", w)
	}
	w.work()
	w.pass(time.Minute)
	w.expectUpdate(swarmv1.UpdateStatus_COMPLETED, "update completed")
}

func TestDrain_leavesNoPreparedTaskWhenItIsUndone(t *testing.T) {
	spec := startFirst(1)
	spec.Task.Restart = &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_ANY, Delay: seconds(5)}
	w := newSwarm(t, spec, "a", "b")
	w.work()
	w.says = extension.Awaited.Message()
	w.changeNode("a", drain)
	w.settle()
	w.advance(w.of(1))
	w.pass(4 * time.Second)
	w.report(w.of(1), stateFailed)
	w.pass(2 * time.Second)
	prepared := w.of(1)
	w.changeNode("a", func(n *swarmv1.Node) { n.Spec.Availability = swarmv1.NodeSpec_ACTIVE })
	w.work()
	w.pass(time.Minute)
	for _, task := range w.tasks {
		if task.GetId() == prepared.GetId() && tasks.Wanted(task) {
			t.Errorf("the replacement is left:\n%s", w)
		}
	}
}

func TestUpdate_makesRoomOnlyIfNoStoppingTaskWill(t *testing.T) {
	w := newSwarm(t, startFirst(2), "a")
	w.work()
	w.updateSpec(newImage)
	w.settle()
	w.advance(w.of(1))
	w.settle()
	w.blocked = true
	unschedulable(w, w.of(2), extension.NoNodeWait("", "").Text)
	w.pass(10 * time.Second)
	w.expect("1 a SHUTDOWN/RUNNING", "1 a RUNNING/RUNNING", "2 a RUNNING/RUNNING", "2 - RUNNING/PENDING")

	w.advance(w.tasks[0])
	w.settle()
	if extension.NotesOf(w.of(2)).Succeeds != "" {
		t.Fatalf("the scheduler gets no time to use the room:\n%s", w)
	}
	w.pass(placementTime)
	if notes := extension.NotesOf(w.of(2)); notes.Succeeds == "" || notes.MustGetReady {
		t.Fatalf("the new task has the notes %+v, want those of a successor:\n%s", notes, w)
	}
	w.work()
	w.pass(time.Minute)
	w.expectUpdate(swarmv1.UpdateStatus_COMPLETED, "update completed")
}

func TestUpdate_givesTheNewTaskTheAddressOfTheOldOneInAFullNetwork(t *testing.T) {
	w := newSwarm(t, startFirst(1), "a")
	w.work()
	network := &swarmv1.Network{Spec: &swarmv1.NetworkSpec{Annotations: &swarmv1.Annotations{Name: "small"}}}
	old := w.tasks[0]
	old.Networks = []*swarmv1.NetworkAttachment{{Network: network}}
	w.updateSpec(newImage)
	for range 2 { // the first task, and the successor
		w.settle()
		unschedulable(w, w.of(1), extension.NetworkFullError("small", "10.0.0.0/30").Error())
	}
	if w.settle(); !w.stopped(old) {
		t.Errorf("the update waits for ever:\n%s", w)
	}
}

func TestUpdate_startsFirstIfTheOrderChangesWhileASuccessorWaits(t *testing.T) {
	spec := startFirst(1)
	spec.Update.Order = swarmv1.UpdateConfig_STOP_FIRST
	w := newSwarm(t, spec, "a", "b")
	w.work()
	old := w.tasks[0]
	w.updateSpec(newImage)
	w.settle()
	w.advance(w.of(1))
	w.updateSpec(func(s *swarmv1.ServiceSpec) { s.Update.Order = swarmv1.UpdateConfig_START_FIRST })
	w.says = extension.Awaited.Message()
	w.work()
	if w.stopped(old) || !tasks.Running(w.of(1)) {
		t.Errorf("want both tasks to run:\n%s", w)
	}
}
