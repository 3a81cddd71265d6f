package agent

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/agent/executor/sim"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// slowPullEngine takes an hour to prepare tasks with the image far.
type slowPullEngine struct {
	*sim.Executor
	unavailableUntil time.Time

	mu                      sync.Mutex
	preparing, maxPreparing int // tasks being prepared now, and their maximum; guarded by mu
}

func (r *slowPullEngine) count(n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.preparing += n
	r.maxPreparing = max(r.maxPreparing, r.preparing)
}

func (r *slowPullEngine) Prepare(ctx context.Context, t *swarmv1.Task, files []executor.File) error {
	if time.Now().Before(r.unavailableUntil) {
		return errdefs.ErrUnavailable
	}
	r.count(1)
	defer r.count(-1)
	if t.GetSpec().GetContainer().GetImage() == "far" {
		select {
		case <-time.After(time.Hour):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return r.Executor.Prepare(ctx, t, files)
}

func tasksOf(image string, n int) *swarmv1.AssignmentsMessage {
	m := &swarmv1.AssignmentsMessage{Type: swarmv1.AssignmentsMessage_INCREMENTAL}
	for i := range n {
		m.Changes = append(m.Changes, taskChange(&swarmv1.Task{
			Id: fmt.Sprint(image, i), DesiredState: running, Status: &swarmv1.TaskStatus{State: assigned},
			Spec: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: image}}},
		}, swarmv1.AssignmentChange_UPDATE))
	}
	return m
}

// runWorker runs a worker in a synctest bubble.
func runWorker(t *testing.T, engine executor.Executor, f func(w *worker)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		w := newWorker(Config{Executor: engine, Logger: slog.New(slog.DiscardHandler)})
		finish, err := w.open(ctx, "")
		if err != nil {
			t.Fatal(err)
		}
		w.setNode(&swarmv1.Node{Id: "n1"})
		w.applyAssignments(&swarmv1.AssignmentsMessage{})
		synctest.Wait()
		f(w)
		cancel()
		finish()
	})
}

func TestWorker_slowPullsDoNotBlockOtherTasks(t *testing.T) {
	engine := &slowPullEngine{Executor: sim.New(sim.Timing{})}
	runWorker(t, engine, func(w *worker) {
		w.applyAssignments(tasksOf("far", 100))
		synctest.Wait()
		if engine.maxPreparing > startSlots {
			t.Errorf("%d tasks are prepared concurrently, want at most %d", engine.maxPreparing, startSlots)
		}
		w.applyAssignments(tasksOf("near", 1))
		time.Sleep(4 * time.Second)
		synctest.Wait()
		if got := engine.Running(); len(got) != 1 || got[0] != "near0" {
			t.Errorf("%v run", got)
		}
		time.Sleep(2 * time.Hour)
		synctest.Wait()
		if got := engine.Running(); len(got) != 101 {
			t.Errorf("%d tasks run at the end, want 101", len(got))
		}
	})
}

func TestWorker_retriesWhileTheEngineIsUnavailable(t *testing.T) {
	engine := &slowPullEngine{Executor: sim.New(sim.Timing{})}
	runWorker(t, engine, func(w *worker) {
		engine.unavailableUntil = time.Now().Add(time.Hour)
		w.applyAssignments(tasksOf("near", 40))
		time.Sleep(time.Hour + maxRetry)
		synctest.Wait()
		if got := engine.Running(); len(got) != 40 {
			t.Errorf("%d run", len(got))
		}
		for _, u := range w.takeReports() {
			if u.GetStatus().GetState() != running {
				t.Errorf("task %s was reported with the status %v, want running", u.GetTaskId(), u.GetStatus())
			}
		}
	})
}

// declaringEngine has images that declare the volume /data.
type declaringEngine struct{ *sim.Executor }

func (e declaringEngine) Prepare(ctx context.Context, t *swarmv1.Task, files []executor.File) error {
	if extension.NotesOf(t).AwayFromHome {
		return &executor.NewVolumesError{Volumes: map[string]string{"/data": ""}}
	}
	return e.Executor.Prepare(ctx, t, files)
}

func TestWorker_reportsTheNewVolumesOfATaskAwayFromHomeAndStartsNothing(t *testing.T) {
	engine := declaringEngine{sim.New(sim.Timing{})}
	runWorker(t, engine, func(w *worker) {
		m := tasksOf("redis", 1)
		extension.SetNotes(m.GetChanges()[0].GetAssignment().GetTask(), extension.TaskNotes{AwayFromHome: true})
		w.applyAssignments(m)
		time.Sleep(time.Hour)
		w.mu.Lock()
		status := w.tasks["redis0"].status
		w.mu.Unlock()
		if status.GetState() != swarmv1.TaskState_PREPARING || len(status.GetContainer().GetAnonymousVolumes()) != 1 {
			t.Errorf("the waiting task has the status %v", status)
		}
		if len(engine.Running()) != 0 {
			t.Error("the task runs")
		}
	})
}
