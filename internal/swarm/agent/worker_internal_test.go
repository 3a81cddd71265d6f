package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/testing/longtest"
)

// fault is a failure of one call to a faultyEngine.
type fault int

const (
	noFault        fault = iota
	unavailable          // nothing is done, and the engine is unavailable
	responseLost         // the operation succeeds, but the response is lost
	permanentError       // nothing is done, with a permanent error
	doneWithError        // the operation succeeds, but returns an error
	delayed              // the operation takes a minute
	faultCount
)

// faultyEngine fails as listed in faults, one entry per call, and then works. It records calls
// that an agent must never make.
type faultyEngine struct {
	mu         sync.Mutex
	faults     []fault
	tasks      map[string]*fakeContainer
	violations []string
}

type fakeContainer struct {
	ended           chan struct{} // nil before the start
	exited, stopped bool
	exit            error
}

func (m *faultyEngine) call(ctx context.Context, act func() error) error {
	m.mu.Lock()
	f := noFault
	if len(m.faults) > 0 {
		f, m.faults = m.faults[0], m.faults[1:]
	}
	m.mu.Unlock()
	if f == delayed {
		select {
		case <-time.After(time.Minute):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if f == unavailable {
		return errdefs.ErrUnavailable
	}
	if f == permanentError {
		return errors.New("no")
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	err := act()
	switch f {
	case responseLost:
		return errdefs.ErrUnavailable
	case doneWithError:
		return errors.New("no more")
	}
	return err
}

func (m *faultyEngine) violation(format string, args ...any) {
	m.violations = append(m.violations, fmt.Sprintf(format, args...))
}

func (b *fakeContainer) end(err error) {
	if b != nil && b.ended != nil && !b.exited {
		b.exit, b.exited = err, true
		close(b.ended)
	}
}

func (m *faultyEngine) Ping(context.Context) error { return nil }

func (m *faultyEngine) Configure(ctx context.Context, _ *swarmv1.Node) error {
	return m.call(ctx, func() error { return nil })
}

func (m *faultyEngine) Prepare(ctx context.Context, t *swarmv1.Task, _ []executor.File) error {
	return m.call(ctx, func() error {
		if m.tasks[t.Id] == nil {
			m.tasks[t.Id] = &fakeContainer{}
		}
		return nil
	})
}

func (m *faultyEngine) Notice(context.Context, *swarmv1.Task) (string, error) { return "", nil }

func (m *faultyEngine) ForeignWriter(context.Context, *swarmv1.Task) (*executor.Writer, error) {
	return nil, nil
}

func (m *faultyEngine) AwaitReady(context.Context, *swarmv1.Task) error { return nil }

func (m *faultyEngine) Start(ctx context.Context, t *swarmv1.Task) (extension.Readiness, error) {
	return extension.Awaited, m.call(ctx, func() error {
		b := m.tasks[t.Id]
		switch {
		case b == nil:
			m.violation("%s was started without being prepared", t.Id)
			return errors.New("no such container")
		case b.stopped:
			m.violation("%s was started after its final stop", t.Id)
		case b.ended == nil:
			b.ended = make(chan struct{})
		}
		return nil
	})
}

func (m *faultyEngine) Wait(ctx context.Context, t *swarmv1.Task) error {
	var b *fakeContainer
	if err := m.call(ctx, func() error { b = m.tasks[t.Id]; return nil }); errdefs.IsUnavailable(err) {
		return err
	}
	if b == nil || b.ended == nil {
		return errors.New("no such container")
	}
	select {
	case <-b.ended:
		return b.exit
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (m *faultyEngine) Stop(ctx context.Context, t *swarmv1.Task) error {
	return m.call(ctx, func() error {
		if b := m.tasks[t.Id]; b != nil {
			b.stopped = t.DesiredState > complete
			b.end(&executor.ExitError{Code: 143})
		}
		return nil
	})
}

func (m *faultyEngine) Remove(ctx context.Context, t *swarmv1.Task) error {
	return m.call(ctx, func() error {
		m.tasks[t.Id].end(&executor.ExitError{Code: 137})
		delete(m.tasks, t.Id)
		return nil
	})
}

func (m *faultyEngine) Status(ctx context.Context, t *swarmv1.Task) (*swarmv1.ContainerStatus, *swarmv1.PortStatus, error) {
	return &swarmv1.ContainerStatus{ContainerId: t.Id}, nil, m.call(ctx, func() error { return nil })
}

func (m *faultyEngine) Logs(context.Context, *swarmv1.Task, *swarmv1.LogSubscriptionOptions, func(*swarmv1.LogMessage) error) error {
	return nil
}

func (m *faultyEngine) Clean(ctx context.Context, tasks []*swarmv1.Task) error {
	return m.call(ctx, func() error {
		keep := map[string]bool{}
		for _, t := range tasks {
			keep[t.Id] = true
		}
		for id, b := range m.tasks {
			if !keep[id] {
				b.end(&executor.ExitError{Code: 137})
				delete(m.tasks, id)
			}
		}
		return nil
	})
}

func (m *faultyEngine) runs(id string) bool {
	b := m.tasks[id]
	return b != nil && b.ended != nil && !b.exited
}

// event is something that happens to a node during the test.
type event struct {
	Kind int // one of the constants below
	Task int
	Wait time.Duration // time to the next event
}

const (
	assign = iota
	prepareOnly
	letRun
	shutDown
	unassign
	crash // the task fails
	finish
	restart // the agent restarts
	session // a new session with complete assignments
	kinds
)

// managerView is what a manager knows about a node.
type managerView struct {
	w       *worker
	tasks   map[string]*swarmv1.Task
	removed map[string]bool
}

func (d *managerView) send(kind swarmv1.AssignmentsMessage_Type, changes ...*swarmv1.AssignmentChange) {
	d.w.applyAssignments(proto.CloneOf(&swarmv1.AssignmentsMessage{Type: kind, Changes: changes}))
}

func (d *managerView) complete() {
	var all []*swarmv1.AssignmentChange
	for _, t := range d.tasks {
		all = append(all, taskChange(t, swarmv1.AssignmentChange_UPDATE))
	}
	d.w.beginSession()
	d.send(swarmv1.AssignmentsMessage_COMPLETE, all...)
}

func taskChange(t *swarmv1.Task, a swarmv1.AssignmentChange_AssignmentAction) *swarmv1.AssignmentChange {
	return &swarmv1.AssignmentChange{Action: a, Assignment: &swarmv1.Assignment{Item: &swarmv1.Assignment_Task{Task: t}}}
}

// want assigns a task, or raises its desired state.
func (d *managerView) want(id string, desired swarmv1.TaskState) {
	t := d.tasks[id]
	switch {
	case d.removed[id], t != nil && t.DesiredState >= desired:
		return
	case t == nil:
		t = &swarmv1.Task{Id: id, Status: &swarmv1.TaskStatus{State: assigned}}
	}
	t = proto.CloneOf(t)
	t.DesiredState, d.tasks[id] = desired, t
	d.send(swarmv1.AssignmentsMessage_INCREMENTAL, taskChange(t, swarmv1.AssignmentChange_UPDATE))
}

func (d *managerView) receiveReports() {
	for updates := d.w.takeReports(); len(updates) > 0; updates = d.w.takeReports() {
		for _, u := range updates {
			if t := d.tasks[u.TaskId]; t != nil && u.Status.State > t.Status.State {
				t.Status = u.Status
			}
		}
	}
}

func (d *managerView) apply(e event, m *faultyEngine, again func() *worker) {
	id := fmt.Sprint("t", e.Task)
	switch e.Kind {
	case assign, letRun:
		d.want(id, running)
	case prepareOnly:
		d.want(id, ready)
	case shutDown:
		if d.tasks[id] != nil {
			d.want(id, shutdown)
		}
	case unassign:
		if t := d.tasks[id]; t != nil {
			delete(d.tasks, id)
			d.removed[id] = true
			d.send(swarmv1.AssignmentsMessage_INCREMENTAL, taskChange(&swarmv1.Task{Id: id}, swarmv1.AssignmentChange_REMOVE))
		}
	case crash, finish:
		m.mu.Lock()
		defer m.mu.Unlock()
		if e.Kind == crash {
			m.tasks[id].end(&executor.ExitError{Code: 1})
		} else {
			m.tasks[id].end(nil)
		}
	case restart:
		d.w = again()
		d.complete()
	case session:
		d.complete()
	}
}

// check returns an error if tasks have not reached their desired states.
func (d *managerView) check(m *faultyEngine) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	wrong := m.violations
	for id := range m.tasks {
		if d.tasks[id] == nil {
			wrong = append(wrong, id+" is left although it was unassigned")
		}
	}
	for id, t := range d.tasks {
		state, runs := t.Status.State, m.runs(id)
		good := state > running && !runs
		switch t.DesiredState {
		case running:
			good = good || state == running && runs
		case ready:
			good = good || state == ready && !runs
		}
		if !good {
			wrong = append(wrong, fmt.Sprintf("%s: desired state %v, reported state %v, running: %v", id, t.DesiredState, state, runs))
		}
	}
	if len(wrong) > 0 {
		return errors.New(strings.Join(wrong, "\n"))
	}
	return nil
}

func TestWorker_reachesTheDesiredStatesDespiteFaults(t *testing.T) {
	folders := t.TempDir()
	longtest.Check(t, func(rt *rapid.T) {
		events := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) event {
			return event{
				Kind: rapid.IntRange(0, kinds-1).Draw(t, "kind"), Task: rapid.IntRange(0, 3).Draw(t, "task"),
				Wait: time.Duration(rapid.SampledFrom([]int{0, 0, 1, 300, 5000, 70_000}).Draw(t, "ms")) * time.Millisecond,
			}
		}), 1, 15).Draw(rt, "events")
		engine := &faultyEngine{tasks: map[string]*fakeContainer{}, faults: rapid.SliceOfN(rapid.Map(rapid.IntRange(0, int(faultCount)-1), func(i int) fault { return fault(i) }), 0, 30).Draw(rt, "faults")}
		dir, err := "", error(nil)
		if slices.ContainsFunc(events, func(e event) bool { return e.Kind == restart }) { // otherwise the database would only slow the test down
			if dir, err = os.MkdirTemp(folders, ""); err != nil {
				rt.Fatal(err)
			}
		}
		synctest.Test(t, func(*testing.T) { err = simulate(dir, engine, events) })
		if err != nil {
			rt.Fatal(err)
		}
	})
}

// simulate runs a node through events, and returns what is wrong at the end.
func simulate(dir string, engine *faultyEngine, events []event) error {
	end := func() {}
	begin := func() *worker {
		end()
		ctx, cancel := context.WithCancel(context.Background())
		w := newWorker(Config{Executor: engine, Logger: slog.New(slog.DiscardHandler)})
		finish, err := w.open(ctx, dir)
		if err != nil {
			panic(err)
		}
		end = func() { cancel(); finish() }
		w.setNode(&swarmv1.Node{Id: "n1"})
		return w
	}
	d := &managerView{w: begin(), tasks: map[string]*swarmv1.Task{}, removed: map[string]bool{}}
	d.complete()
	for _, e := range events {
		d.apply(e, engine, begin)
		if e.Wait > 0 {
			time.Sleep(e.Wait)
			synctest.Wait()
			d.receiveReports()
		}
	}
	time.Sleep(time.Hour)
	synctest.Wait()
	d.receiveReports()
	end()
	return d.check(engine)
}
