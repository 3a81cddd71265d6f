package agent

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestReconnectDelay_onlyInLargeSwarmsThatLostAManager(t *testing.T) {
	lost := fmt.Errorf("receive assignments: %w", status.Error(codes.Unavailable, "EOF"))
	for _, c := range []struct {
		nodes       int
		err         error
		least, most time.Duration
	}{
		{0, lost, 0, 0},
		{5, lost, 0, 10 * time.Millisecond},
		{3000, lost, 2 * time.Second, 5 * time.Second},
		{50_000, lost, time.Second, 5 * time.Second},
		{3000, errHeartbeatTimeout, 0, 0}, // the node is about to be down
	} {
		if got := reconnectDelay(c.nodes, c.err); got < c.least || got > c.most {
			t.Errorf("%d nodes, %v: got %v, want %v to %v", c.nodes, c.err, got, c.least, c.most)
		}
	}
}

func TestAwaitReports_waitsForStatusesThatMayReplaceThePendingOne(t *testing.T) {
	const soon = 300 * time.Millisecond
	for _, c := range []struct {
		name       string
		state      swarmv1.TaskState // that a starting task gets soon
		otherStart time.Duration     // when the start of another task ends
		want       time.Duration
	}{
		{"the task runs", swarmv1.TaskState_RUNNING, 0, soon},
		{"the task fails", swarmv1.TaskState_FAILED, 0, soon},
		{"the task is still starting", swarmv1.TaskState_STARTING, 0, maxProgressDelay},
		{"another task runs a moment later", swarmv1.TaskState_RUNNING, soon + time.Millisecond, soon + time.Millisecond},
		{"another task takes long", swarmv1.TaskState_RUNNING, time.Minute, soon + maxReportDelay},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, began, task := newWorker(Config{}), time.Now(), &taskState{}
			w.sessionSynced, w.usedSlots = true, 1
			w.setStatus(task, swarmv1.TaskState_PREPARING, "", stepResult{})
			time.AfterFunc(soon, func() { w.updateAll(func() { w.setStatus(task, c.state, "", stepResult{}) }) })
			time.AfterFunc(c.otherStart, func() {
				w.updateAll(func() { w.usedSlots = 0 })
				w.reportWake.Notify()
			})
			if w.awaitReports(t.Context(), time.Time{}); time.Since(began) != c.want {
				t.Errorf("%s: the report waited for %v, want %v", c.name, time.Since(began), c.want)
			}
		})
	}
}

func TestAwaitReports_doesNotHoldBackTheStartOfATaskWithAVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		container := &swarmv1.ContainerSpec{Mounts: []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: "data"}}}
		task := &taskState{task: &swarmv1.Task{Spec: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}}}}
		w, began := newWorker(Config{}), time.Now()
		w.sessionSynced, w.usedSlots = true, 1
		w.setStatus(task, swarmv1.TaskState_STARTING, "", stepResult{})
		if w.awaitReports(t.Context(), time.Time{}); time.Since(began) != maxReportDelay {
			t.Errorf("the report waited for %v, want %v", time.Since(began), maxReportDelay)
		}

		w.usedSlots, w.startingTasks, began = 0, manyStarts, time.Now()
		w.setStatus(task, swarmv1.TaskState_RUNNING, "", stepResult{})
		if w.awaitReports(t.Context(), began); time.Since(began) != 0 {
			t.Errorf("in a burst, the report that it runs waited for %v", time.Since(began))
		}
	})
}

func TestAwaitReports_collectsOnlyTheLaterStartsOfABurst(t *testing.T) {
	const recently = 200 * time.Millisecond
	for name, c := range map[string]struct {
		state           swarmv1.TaskState
		starting        int
		lastStart, want time.Duration
	}{
		"the first start":        {swarmv1.TaskState_RUNNING, manyStarts, time.Minute, 0},
		"a later start":          {swarmv1.TaskState_RUNNING, manyStarts, recently, burstInterval - recently},
		"one of the last starts": {swarmv1.TaskState_RUNNING, manyStarts - 1, recently, 0},
		"a failure":              {swarmv1.TaskState_FAILED, manyStarts, recently, 0},
		"a stop":                 {swarmv1.TaskState_SHUTDOWN, manyStarts, recently, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, began := newWorker(Config{}), time.Now()
			w.sessionSynced, w.startingTasks = true, c.starting
			w.setStatus(&taskState{}, c.state, "", stepResult{})
			w.awaitReports(t.Context(), began.Add(-c.lastStart))
			if got := time.Since(began); got != c.want {
				t.Errorf("%s: the report waited for %v, want %v", name, got, c.want)
			}
		})
	}
}
