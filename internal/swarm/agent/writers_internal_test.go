package agent

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/agent/executor/sim"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// slowStopEngine needs a minute to end a running task, in whatever way.
type slowStopEngine struct {
	*sim.Executor
	refusesStops bool
}

func newSlowStopEngine() *slowStopEngine { return &slowStopEngine{Executor: sim.New(sim.Timing{})} }

func (e *slowStopEngine) linger() {
	if slices.Contains(e.Running(), "old") {
		time.Sleep(time.Minute)
	}
}

func (e *slowStopEngine) Stop(ctx context.Context, t *swarmv1.Task) error {
	if e.refusesStops {
		return errors.New("no")
	}
	e.linger()
	return e.Executor.Stop(ctx, t)
}

func (e *slowStopEngine) Remove(ctx context.Context, t *swarmv1.Task) error {
	e.linger()
	return e.Executor.Remove(ctx, t)
}

func (e *slowStopEngine) Clean(ctx context.Context, keep []*swarmv1.Task) error {
	if !slices.ContainsFunc(keep, func(t *swarmv1.Task) bool { return t.GetId() == "old" }) {
		e.linger()
	}
	return e.Executor.Clean(ctx, keep)
}

// expectAfter fails unless exactly the given tasks run after some time.
func (e *slowStopEngine) expectAfter(t *testing.T, d time.Duration, want ...string) {
	t.Helper()
	time.Sleep(d)
	synctest.Wait()
	if got := slices.Sorted(slices.Values(e.Running())); !slices.Equal(got, want) {
		t.Errorf("after %s, the tasks %v run, want %v", d, got, want)
	}
}

func (w *worker) statusOf(id string) *swarmv1.TaskStatus {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.tasks[id].status
}

func soleWriter(id, volume string) *swarmv1.Task {
	mounts := []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: volume, Target: "/data"}}
	t := &swarmv1.Task{
		Id: id, Slot: 1, DesiredState: running, Status: &swarmv1.TaskStatus{State: assigned},
		Spec: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Mounts: mounts}}},
	}
	extension.SetNotes(t, extension.TaskNotes{SoleWriter: true})
	return t
}

func with(t *swarmv1.Task, change func(*swarmv1.Task)) *swarmv1.Task {
	t = proto.CloneOf(t)
	change(t)
	return t
}

func assignments(kind swarmv1.AssignmentsMessage_Type, tasks ...*swarmv1.Task) *swarmv1.AssignmentsMessage {
	m := &swarmv1.AssignmentsMessage{Type: kind}
	for _, t := range tasks {
		m.Changes = append(m.Changes, taskChange(proto.CloneOf(t), swarmv1.AssignmentChange_UPDATE))
	}
	return m
}

func prepareOnlyFirst(t *swarmv1.Task) { t.DesiredState = ready }
func shutItDown(t *swarmv1.Task)       { t.DesiredState = shutdown }

const (
	allTasks    = swarmv1.AssignmentsMessage_COMPLETE
	someChanges = swarmv1.AssignmentsMessage_INCREMENTAL
)

func TestWorker_startsASoleWriterOnlyAfterTheWriterBeforeIt(t *testing.T) {
	old, next := soleWriter("old", "data-1"), soleWriter("next", "data-{{.Task.Slot}}")
	evicted := with(old, func(t *swarmv1.Task) { t.Status.State = rejected })
	removal := assignments(someChanges, next)
	removal.Changes = append(removal.Changes, taskChange(&swarmv1.Task{Id: "old"}, swarmv1.AssignmentChange_REMOVE))
	// The new task is prepared already, and comes first in each message.
	for name, row := range map[string]struct {
		message      *swarmv1.AssignmentsMessage
		refusesStops bool
	}{
		"shut down":                 {message: assignments(someChanges, next, with(old, shutItDown))},
		"evicted":                   {message: assignments(someChanges, next, evicted)},
		"unassigned":                {message: removal},
		"orphaned":                  {message: assignments(allTasks, next)},
		"ended only by its removal": {message: assignments(allTasks, next), refusesStops: true},
	} {
		t.Run(name, func(t *testing.T) {
			engine := newSlowStopEngine()
			engine.refusesStops = row.refusesStops
			runWorker(t, engine, func(w *worker) {
				w.applyAssignments(assignments(someChanges, old, with(next, prepareOnlyFirst)))
				engine.expectAfter(t, time.Second, "old")
				w.applyAssignments(row.message)
				engine.expectAfter(t, 59*time.Second, "old")
				if status := w.statusOf("next"); extension.CauseOf(status).GetKind() != swarmv1.Cause_VOLUME_BUSY {
					t.Errorf("the waiting task has the status %v", status)
				}
				engine.expectAfter(t, time.Second, "next")
				if status := w.statusOf("next"); status.GetErr() != "" {
					t.Errorf("the running task has the status %v", status)
				}
				if len(w.stopping.byTask)+len(w.stopping.byData) > 0 {
					t.Errorf("the index still has %v", w.stopping)
				}
			})
		})
	}
}

// replica returns a task of the service db that is not known to be a sole writer. Those of global services have slot 0.
func replica(id string, slot uint64, m *swarmv1.Mount) *swarmv1.Task {
	return with(soleWriter(id, ""), func(t *swarmv1.Task) {
		t.Annotations, t.ServiceAnnotations, t.Slot = nil, &swarmv1.Annotations{Name: "db"}, slot
		t.GetSpec().GetContainer().Mounts = []*swarmv1.Mount{m}
	})
}

func TestWorker_startsAWriterOnlyAfterTheEarlierTaskOfItsReplica(t *testing.T) {
	for _, m := range []*swarmv1.Mount{
		{Type: swarmv1.Mount_VOLUME, Source: "data"}, {Type: swarmv1.Mount_BIND, Source: "/srv/data"},
	} {
		t.Run(m.GetType().String(), func(t *testing.T) {
			old, next, engine := replica("old", 0, m), replica("next", 0, m), newSlowStopEngine()
			runWorker(t, engine, func(w *worker) {
				w.applyAssignments(assignments(someChanges, old))
				engine.expectAfter(t, time.Second, "old")
				w.applyAssignments(assignments(someChanges, next, with(old, shutItDown)))
				engine.expectAfter(t, 59*time.Second, "old")
				engine.expectAfter(t, time.Second, "next")
			})
		})
	}
}

func TestWorker_delaysNoOtherStarts(t *testing.T) {
	volume := &swarmv1.Mount{Type: swarmv1.Mount_VOLUME, Source: "data"}
	directory := &swarmv1.Mount{Type: swarmv1.Mount_BIND, Source: "/srv/data"}
	socket := &swarmv1.Mount{Type: swarmv1.Mount_BIND, Source: "/var/run/docker.sock"}
	old, next := soleWriter("old", "data"), soleWriter("next", "data")
	reader := with(old, func(t *swarmv1.Task) { t.GetSpec().GetContainer().GetMounts()[0].Readonly = true })
	for name, pair := range map[string][2]*swarmv1.Task{
		"another volume":               {old, soleWriter("next", "other")},
		"after a reader":               {reader, next},
		"one of many writers":          {replica("old", 1, volume), replica("next", 2, volume)},
		"another replica's bind mount": {replica("old", 1, directory), replica("next", 2, directory)},
		"a socket":                     {replica("old", 1, socket), replica("next", 1, socket)},
	} {
		t.Run(name, func(t *testing.T) {
			engine := newSlowStopEngine()
			runWorker(t, engine, func(w *worker) {
				w.applyAssignments(assignments(someChanges, pair[0]))
				engine.expectAfter(t, time.Second, "old")
				w.applyAssignments(assignments(someChanges, with(pair[0], shutItDown), pair[1]))
				engine.expectAfter(t, time.Second, "next", "old")
				engine.expectAfter(t, time.Minute, "next")
			})
		})
	}
}

func TestWorker_waitsForAWriterOfThePreviousAgent(t *testing.T) {
	for name, dir := range map[string]string{"in the task database": t.TempDir(), "unknown": ""} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				engine := newSlowStopEngine()
				runAgent := func(task *swarmv1.Task) (end func()) {
					ctx, cancel := context.WithCancel(t.Context())
					w := newWorker(Config{Executor: engine, Logger: slog.New(slog.DiscardHandler)})
					finish, err := w.open(ctx, dir)
					if err != nil {
						t.Fatal(err)
					}
					w.applyAssignments(assignments(allTasks, task))
					w.setNode(&swarmv1.Node{Id: "n1"})
					return func() { cancel(); finish() }
				}
				end := runAgent(soleWriter("old", "data"))
				engine.expectAfter(t, time.Second, "old")
				end()
				defer runAgent(soleWriter("next", "data"))()
				engine.expectAfter(t, 59*time.Second, "old")
				engine.expectAfter(t, time.Second, "next")
			})
		})
	}
}

// rejoinedEngine has a container of a former node that writes to the volume data-1.
type rejoinedEngine struct {
	*slowStopEngine
	stopped, fails atomic.Bool
	queries        atomic.Int32
}

func (e *rejoinedEngine) ForeignWriter(_ context.Context, t *swarmv1.Task) (*executor.Writer, error) {
	e.queries.Add(1)
	if e.fails.Load() {
		return nil, errors.New("no list")
	}
	if e.stopped.Load() || t.GetSpec().GetContainer().GetMounts()[0].GetSource() != "data-1" {
		return nil, nil
	}
	return &executor.Writer{Container: "db.1.old", Volume: "data-1"}, nil
}

func TestWorker_waitsForAWriterOfAFormerNode(t *testing.T) {
	engine := &rejoinedEngine{slowStopEngine: newSlowStopEngine()}
	runWorker(t, engine, func(w *worker) {
		expectWaiting := func(why string) {
			t.Helper()
			engine.expectAfter(t, time.Hour)
			s := w.statusOf("next")
			busy := s.GetState() == ready && extension.CauseOf(s).GetKind() == swarmv1.Cause_VOLUME_BUSY
			if !busy || !strings.Contains(s.GetErr(), why) {
				t.Errorf("the waiting task has the status %v, want %q", s, why)
			}
		}
		canceled := soleWriter("canceled", "data-1")
		w.applyAssignments(assignments(someChanges, canceled, soleWriter("next", "data-{{.Task.Slot}}")))
		expectWaiting("docker stop db.1.old")

		w.applyAssignments(assignments(someChanges, with(canceled, shutItDown)))
		engine.fails.Store(true)
		expectWaiting("no list")
		if s := w.statusOf("canceled"); s.GetState() != shutdown || s.GetErr() != "" {
			t.Errorf("the task that was shut down has the status %v", s)
		}

		engine.stopped.Store(true)
		engine.fails.Store(false)
		engine.expectAfter(t, 2*maxRetry, "next")
		if s := w.statusOf("next"); s.GetErr() != "" {
			t.Errorf("the running task has the status %v", s)
		}
	})
}

func TestWorker_looksForForeignWritersOnlyForSoleWriters(t *testing.T) {
	engine := &rejoinedEngine{slowStopEngine: newSlowStopEngine()}
	runWorker(t, engine, func(w *worker) {
		shared := with(soleWriter("shared", "data-1"), func(t *swarmv1.Task) { t.Annotations = nil })
		w.applyAssignments(assignments(someChanges, shared))
		engine.expectAfter(t, time.Second, "shared")
		if n := engine.queries.Load(); n > 0 {
			t.Errorf("the engine was asked %d times", n)
		}
	})
}

func TestWorker_startsATaskOfARecreatedServiceOnlyAfterTheRemovedOne(t *testing.T) {
	inSlot := func(id string, slot uint64) *swarmv1.Task {
		return with(soleWriter(id, "data"), func(t *swarmv1.Task) {
			t.Slot, t.ServiceAnnotations = slot, &swarmv1.Annotations{Name: "db"}
			extension.SetNotes(t, extension.TaskNotes{})
		})
	}
	old, engine := inSlot("old", 1), newSlowStopEngine()
	removed := with(old, func(t *swarmv1.Task) { t.DesiredState = swarmv1.TaskState_REMOVE })
	runWorker(t, engine, func(w *worker) {
		w.applyAssignments(assignments(someChanges, old))
		engine.expectAfter(t, time.Second, "old")
		w.applyAssignments(assignments(someChanges, removed, inSlot("next", 2)))
		engine.expectAfter(t, 59*time.Second, "old")
		engine.expectAfter(t, time.Second, "next")
	})
}

func TestWorker_startsTheWriterOfADirectoryWithAHomeOnlyAfterAnyOther(t *testing.T) {
	directory := &swarmv1.Mount{Type: swarmv1.Mount_BIND, Source: "/srv/db/", Target: "/data"}
	old, next := replica("old", 2, directory), replica("next", 1, directory)
	extension.SetNotes(next, extension.TaskNotes{SoleWriter: true, Homes: extension.Tokens("").With("/srv/db", "a")})
	engine := newSlowStopEngine()
	runWorker(t, engine, func(w *worker) {
		w.applyAssignments(assignments(someChanges, old))
		engine.expectAfter(t, time.Second, "old")
		w.applyAssignments(assignments(someChanges, next, with(old, shutItDown)))
		engine.expectAfter(t, 59*time.Second, "old")
		engine.expectAfter(t, time.Second, "next")
	})
}
