package reconciler

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// setStop changes only the label, as the managers do for skep stop and skep start.
func (w *swarm) setStop(value string) {
	w.service = proto.CloneOf(w.service)
	w.service.Spec.Annotations = &swarmv1.Annotations{Labels: map[string]string{skeplabel.Stop: value}}
	w.work()
	w.pass(time.Minute)
	w.work()
}

func (w *swarm) countRunning() (count int) {
	for _, t := range w.tasks {
		if tasks.Running(t) {
			count++
		}
	}
	return count
}

func TestStop_keepsTheTasksInTheHistoryAndAStartBringsBackWhatRan(t *testing.T) {
	neverRestarted := replicated(2)
	neverRestarted.Task.Restart = &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_NONE}
	for name, spec := range map[string]*swarmv1.ServiceSpec{"replicated": replicated(2), "global": global(), "never restarted": neverRestarted} {
		w := newSwarm(t, spec, "a", "b")
		w.work()
		w.setStop("true")
		if w.countRunning() != 0 || len(w.tasks) != 2 {
			t.Errorf("%s, after the stop:\n%s", name, w)
		}
		w.setStop("false")
		if w.countRunning() != 2 {
			t.Errorf("%s, after the start:\n%s", name, w)
		}
	}
}

func TestStop_doesNotRepeatAJobThatHasCompleted(t *testing.T) {
	w := newSwarm(t, job(1, 1), "a")
	w.work()
	w.report(w.tasks[0], swarmv1.TaskState_COMPLETE)
	w.setStop("true")
	w.setStop("false")
	if len(w.tasks) != 1 || w.countRunning() != 0 {
		t.Errorf("got\n%s", w)
	}
}

func TestStop_alsoEndsTheTaskOfANodeThatReturns(t *testing.T) {
	w := newSwarm(t, replicated(1), "a")
	w.work()
	w.changeNode("a", down)
	w.settle()
	w.setStop("true")
	w.changeNode("a", up)
	w.work()
	if w.countRunning() != 0 {
		t.Errorf("got\n%s", w)
	}
}

func TestStop_inTheMiddleOfAnUpdateDoesNotFailIt(t *testing.T) {
	w := newSwarm(t, updating(3, &swarmv1.UpdateConfig{Parallelism: 1, Delay: seconds(30), Monitor: seconds(20)}), "a")
	w.work()
	w.updateSpec(newImage)
	w.work()
	w.setStop("true")
	w.setStop("false")
	w.workForLong()
	w.expectUpdate(swarmv1.UpdateStatus_COMPLETED, "update completed")
	if w.countRunning() != 3 || w.countUpdated() != 3 {
		t.Errorf("got\n%s", w)
	}
}
