package reconciler

import (
	"slices"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// pausedSwarm returns a service with one running task on a, and an update that has paused because its task on b
// was rejected.
func pausedSwarm(t *testing.T, order swarmv1.UpdateConfig_UpdateOrder) *swarm {
	w := newSwarm(t, updating(1, &swarmv1.UpdateConfig{Parallelism: 1, Order: order}), "a", "b")
	w.work()
	w.updateSpec(newImage)
	w.settle()
	w.report(w.of(1), stateRejected).NodeId = "b"
	w.pass(time.Minute)
	w.expectUpdate(swarmv1.UpdateStatus_PAUSED, "")
	w.expect("1 a RUNNING/RUNNING", "1 b SHUTDOWN/REJECTED")
	return w
}

func (w *swarm) expectPreviousVersion() {
	w.t.Helper()
	if t := w.of(1); !tasks.Running(t) || t.GetSpec() != w.service.GetPreviousSpec().GetTask() {
		w.t.Fatalf("the slot does not run the previous version:\n%s", w)
	}
	w.expectUpdate(swarmv1.UpdateStatus_PAUSED, "")
}

func TestPaused_replacesATaskWithThePreviousVersion(t *testing.T) {
	orders := []swarmv1.UpdateConfig_UpdateOrder{swarmv1.UpdateConfig_STOP_FIRST, swarmv1.UpdateConfig_START_FIRST}
	for name, fault := range map[string]func(*swarm){
		"crash":     func(w *swarm) { w.report(w.of(1, "a"), stateFailed) },
		"drain":     func(w *swarm) { w.changeNode("a", drain) },
		"lost node": func(w *swarm) { w.changeNode("a", down) },
	} {
		for _, order := range orders {
			t.Run(name+" "+order.String(), func(t *testing.T) {
				w := pausedSwarm(t, order)
				first := w.of(1, "a")
				fault(w)
				for range 3 {
					w.work()
					w.pass(time.Minute)
				}
				if !w.stopped(first) {
					t.Fatalf("the first task was not replaced:\n%s", w)
				}
				w.expectPreviousVersion()
			})
		}
	}
}

func TestPaused_keepsThePreviousVersionAfterASecondAttempt(t *testing.T) {
	w := pausedSwarm(t, swarmv1.UpdateConfig_STOP_FIRST)
	spec, version := w.service.GetPreviousSpec(), w.service.GetPreviousSpecVersion()
	w.updateSpec(func(s *swarmv1.ServiceSpec) { s.GetTask().GetContainer().Image = "another-typo" })
	w.service.PreviousSpec, w.service.PreviousSpecVersion = spec, version // as the control API does
	w.settle()
	w.report(w.of(1), stateRejected).NodeId = "b"
	w.pass(time.Minute)
	w.report(w.of(1, "a"), stateFailed)
	w.pass(time.Minute)
	w.work()
	w.expectPreviousVersion()
}

func TestPaused_restartsThePreviousVersionWithItsDelay(t *testing.T) {
	w := pausedSwarm(t, swarmv1.UpdateConfig_STOP_FIRST)
	running := w.of(1, "a")
	for range 10 { // more than the history has
		w.report(running, stateFailed)
		w.work()
		if tasks.Running(w.of(1)) {
			t.Fatalf("a task was restarted without delay:\n%s", w)
		}
		w.pass(time.Minute)
		w.work()
		w.expectPreviousVersion()
		running = w.of(1)
	}
}

func TestPaused_givesUpAPreviousVersionThatHasNeverWorked(t *testing.T) {
	for _, worked := range []bool{true, false} {
		w := newSwarm(t, updating(1, &swarmv1.UpdateConfig{Parallelism: 1}), "a", "b")
		w.work()
		first := w.of(1)
		w.updateSpec(newImage)
		w.settle()
		w.report(w.of(1), stateRejected).NodeId = "b"
		if w.settle(); worked {
			w.pass(time.Minute)
		}
		w.report(first, stateFailed)
		for range maxVainRestarts + 2 {
			w.pass(6 * time.Second)
			w.report(w.of(1), stateRejected)
		}
		w.pass(6 * time.Second)
		if kept := w.of(1).GetSpec() == w.service.GetPreviousSpec().GetTask(); kept != worked {
			t.Errorf("the previous version has worked: %t; it is kept: %t\n%s", worked, kept, w)
		}
	}
}

func TestPaused_returnsToATaskThatCrashedDuringThePull(t *testing.T) {
	w := preparingSwarm(t, swarmv1.UpdateConfig_PAUSE)
	w.report(w.of(1, "a"), stateFailed)
	w.pass(time.Minute)
	w.report(w.of(1), stateRejected)
	w.pass(time.Minute)
	w.work()
	w.expectPreviousVersion()
}

// The new version may have migrated the data.
func TestPaused_doesNotReturnAfterTheNewVersionHasRun(t *testing.T) {
	w := preparingSwarm(t, swarmv1.UpdateConfig_PAUSE)
	w.report(w.of(1, "a"), stateFailed)
	w.pass(time.Minute)
	w.report(w.of(1), stateRunning)
	w.settle()
	w.report(w.of(1), stateFailed)
	w.pass(time.Minute)
	w.work()
	w.expectUpdate(swarmv1.UpdateStatus_PAUSED, "")
	if w.countUpdated() != 1 {
		t.Fatalf("the slot does not have the new version:\n%s", w)
	}
}

func TestPaused_doesNotReturnFromAnEarlierAttemptThatHasRun(t *testing.T) {
	w := newSwarm(t, updating(1, &swarmv1.UpdateConfig{Parallelism: 1}), "a", "b")
	w.work()
	w.updateSpec(newImage)
	w.work()
	w.pass(time.Second)
	attempt, spec, version := w.of(1), w.service.GetPreviousSpec(), w.service.GetPreviousSpecVersion()
	w.updateSpec(func(s *swarmv1.ServiceSpec) { s.GetTask().GetContainer().Image = "typo" })
	w.service.PreviousSpec, w.service.PreviousSpecVersion = spec, version
	w.settle()
	w.report(w.of(1), stateRejected).NodeId = "b"
	w.pass(time.Minute)
	w.report(attempt, stateFailed)
	w.pass(time.Minute)
	if w.expectUpdate(swarmv1.UpdateStatus_PAUSED, ""); w.of(1).GetSpec() == spec.GetTask() {
		t.Fatalf("the slot has returned to the first version:\n%s", w)
	}
}

func TestPaused_givesANodeThePreviousVersionAfterADrain(t *testing.T) {
	w := newSwarm(t, global(), "a")
	w.work()
	w.updateSpec(newImage)
	w.settle()
	w.report(w.of(0), stateRejected)
	w.pass(time.Minute)
	for _, change := range []func(*swarmv1.Node){drain, activate} {
		w.changeNode("a", change)
		w.work()
		w.pass(time.Minute)
	}
	if task := w.of(0); !tasks.Running(task) || task.GetSpec() != w.service.GetPreviousSpec().GetTask() {
		t.Fatalf("the node does not run the previous version:\n%s", w)
	}
}

func TestPaused_costsNoFurtherReplicaWhenItIsResumed(t *testing.T) {
	w := newSwarm(t, updating(2, &swarmv1.UpdateConfig{Parallelism: 1}), "a")
	w.work()
	stopped, good := w.of(1), w.of(2)
	w.updateSpec(newImage)
	w.prepare(1)
	w.report(stopped, stateShutdown)
	w.settle()
	w.report(w.of(1), stateFailed)
	w.settle()
	w.expectUpdate(swarmv1.UpdateStatus_PAUSED, "")

	w.pass(time.Second)
	w.service.UpdateStatus = nil // the same spec is deployed again
	for range 3 {
		w.pass(5 * time.Second)
		w.work()
		w.pass(2 * time.Second)
		w.work()
		w.report(w.of(1), stateFailed)
		w.settle()
	}
	w.expectUpdate(swarmv1.UpdateStatus_PAUSED, "")
	if w.stopped(good) {
		t.Fatalf("the last good task was stopped:\n%s", w)
	}

	w.pass(time.Second)
	w.service.UpdateStatus = nil // and again, after the cause has gone
	for range 5 {
		w.pass(5 * time.Second)
		w.work()
	}
	w.expectUpdate(swarmv1.UpdateStatus_COMPLETED, "")
}

func TestPaused_scalesWithThePreviousVersion(t *testing.T) {
	w := newSwarm(t, updating(2, &swarmv1.UpdateConfig{Parallelism: 1, Delay: seconds(60)}), "a", "b", "c")
	w.work()
	w.updateSpec(newImage)
	w.work()
	w.report(w.of(1), stateFailed)
	w.pass(10 * time.Second)
	w.work() // the new version has just started again in slot 1
	for _, replicas := range []uint64{4, 3, 0, 3} {
		w.service.Spec = skeplabel.WithReplicas(w.service.GetSpec(), replicas) // as the autoscaler does
		w.work()
		w.expectUpdate(swarmv1.UpdateStatus_PAUSED, "")
		previous := 0
		for _, task := range w.tasks {
			if tasks.Serves(task) && task.GetSpec() == w.service.GetPreviousSpec().GetTask() {
				previous++
			}
		}
		if want := int(min(replicas, 3)); previous != want {
			t.Fatalf("%d of %d replicas have the previous version, want %d:\n%s", previous, replicas, want, w)
		}
	}
}

func TestPaused_choosesTheVersionOfAnAddedReplica(t *testing.T) {
	const previous, current, none = "web:1", "web:1+", ""
	shared := []*swarmv1.Mount{{Type: swarmv1.Mount_BIND, Source: "/data"}}
	own := []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: "data-{{.Task.Slot}}"}}
	for name, c := range map[string]struct {
		replicas uint64
		mounts   []*swarmv1.Mount
		uptime   time.Duration // of the new version, since its crash
		want     string
	}{
		"another replica has the previous version": {2, shared, time.Hour, previous},
		"the only replica is between crashes":      {1, nil, 0, previous},
		"the only replica has recovered":           {1, own, minUptime, current},
		"the only replica may have migrated files": {1, shared, 0, none},
		"each replica has its own volume":          {2, own, time.Hour, none},
	} {
		t.Run(name, func(t *testing.T) {
			spec := updating(c.replicas, &swarmv1.UpdateConfig{Parallelism: 1, Delay: seconds(60)})
			spec.GetTask().GetContainer().Mounts = c.mounts
			w := newSwarm(t, spec, "a", "b", "c")
			w.work()
			w.updateSpec(newImage)
			w.work()
			w.report(w.of(1), stateFailed)
			w.pass(10 * time.Second)
			w.work()
			w.pass(c.uptime)
			before := len(w.tasks)
			w.service.Spec = skeplabel.WithReplicas(w.service.GetSpec(), c.replicas+1)
			w.work()
			w.expectUpdate(swarmv1.UpdateStatus_PAUSED, "")
			got := none
			for _, added := range w.tasks[before:] {
				got += added.GetSpec().GetContainer().GetImage()
			}
			if got == none && w.again.IsZero() {
				t.Error("no plan is due that would notice a recovery")
			}
			if got != c.want {
				t.Errorf("the new tasks have the image %q, want %q:\n%s", got, c.want, w)
			}
		})
	}
}

func TestHeldBack_replacesCrashedTasksWithThePreviousVersionUntilTheNewOneMayStart(t *testing.T) {
	orders := []swarmv1.UpdateConfig_UpdateOrder{swarmv1.UpdateConfig_STOP_FIRST, swarmv1.UpdateConfig_START_FIRST}
	for _, order := range orders {
		w := newSwarm(t, updating(2, &swarmv1.UpdateConfig{Parallelism: 1, Order: order}), "a")
		w.work()
		w.updateSpec(newImage)
		w.heldBack = true
		w.settle()
		w.report(w.tasks[0], stateFailed)
		w.report(w.tasks[1], stateFailed)
		w.pass(time.Minute)
		for slot := range uint64(2) {
			if w.of(slot+1).GetSpec() != w.service.GetPreviousSpec().GetTask() {
				t.Fatalf("%v: slot %d does not get the previous version:\n%s", order, slot+1, w)
			}
		}
		w.expectUpdate(swarmv1.UpdateStatus_UPDATING, "update in progress")

		w.heldBack = false
		for range 3 {
			w.pass(time.Minute)
			w.work()
		}
		w.expectUpdate(swarmv1.UpdateStatus_COMPLETED, "update completed")
		if w.countUpdated() != 2 {
			t.Errorf("%v: the new version does not follow:\n%s", order, w)
		}
	}
}

func TestHeldBack_givesANewNodeThePreviousVersionOfAGlobalService(t *testing.T) {
	w := newSwarm(t, global(), "a")
	w.work()
	old := w.of(0, "a")
	w.heldBack = true
	w.updateSpec(newImage)
	w.settle()
	w.nodes = append(w.nodes, readyNode("b"))
	w.settle()
	first := w.tasks[slices.IndexFunc(w.tasks, func(t *swarmv1.Task) bool { return t.GetNodeId() == "b" })]
	if got, want := first.GetSpec().GetContainer().GetImage(), old.GetSpec().GetContainer().GetImage(); got != want {
		t.Errorf("the new node gets %s, want %s", got, want)
	}
}

func TestPaused_afterScalingToZeroStartsThePreviousVersionOnlyWithoutData(t *testing.T) {
	for want, mounts := range map[string][]*swarmv1.Mount{"web:1": nil, "": {{Type: swarmv1.Mount_BIND, Source: "/data"}}} {
		spec := replicated(1)
		spec.GetTask().GetContainer().Mounts = mounts
		w := newSwarm(t, spec, "a")
		w.work()
		w.updateSpec(newImage)
		w.work()
		w.report(w.of(1), stateFailed)
		for _, replicas := range []uint64{1, 0, 1} {
			w.service.Spec = skeplabel.WithReplicas(w.service.GetSpec(), replicas)
			w.workForLong()
		}
		got := ""
		for _, task := range w.tasks {
			got += task.GetSpec().GetContainer().GetImage()
		}
		if got != want {
			t.Errorf("with the mounts %v, the tasks have the image %q, want %q:\n%s", mounts, got, want, w)
		}
	}
}
