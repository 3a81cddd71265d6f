package dispatcher_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

func TestRun_orphansTheTasksOfANodeThatIsDownForADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 2, down)
		create(t, s, task("runs", "n0", running), task("assigned", "n0", assigned), task("ended", "n0", failed), task("back", "n1", running))
		is := func(id string) swarmv1.TaskState { return s.View().Tasks.Get(id).GetStatus().GetState() }
		for range 3 { // leaders, each for not quite eight hours
			d, stop := lead(t, s)
			time.Sleep(time.Hour)
			n1 := session(d, "n1", "")
			<-n1.sent
			time.Sleep(7*time.Hour - 5*time.Minute)
			if is("runs") != running || is("assigned") != assigned {
				t.Fatal("the tasks were orphaned too early")
			}
			stop()
			<-n1.ended
		}
		_, stop := lead(t, s)
		defer stop()
		time.Sleep(17 * time.Minute)
		if is("runs") != orphaned || is("assigned") != orphaned {
			t.Error("the tasks are not orphaned after a day")
		}
		if is("ended") != failed || is("back") != running {
			t.Error("tasks that have ended or run on another node were orphaned")
		}
	})
}

func TestUpdateTaskStatus_writesInBatchesWithoutBlocking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const tasks, takes = 3000, 10 * time.Millisecond
		s := swarm(t, 1, ready)
		write(t, s, func(tx *store.Tx) error {
			for i := range tasks {
				if err := tx.Create(task(fmt.Sprint(i), "n0", assigned)); err != nil {
					return err
				}
			}
			return nil
		})
		s.Follow()
		s.Lead(&disk{index: s.View().Version(), takes: takes}, s.View().Version())
		d, stop := lead(t, s)
		defer stop()
		a := join(t, d, "n0")
		a.next()
		began, before := time.Now(), s.View().Version()
		for _, state := range []swarmv1.TaskState{swarmv1.TaskState_ACCEPTED, swarmv1.TaskState_PREPARING, running} {
			for i := range tasks { // as engines do
				if err := a.report(d, fmt.Sprint(i), &swarmv1.TaskStatus{State: state}); err != nil {
					t.Fatal(err)
				}
			}
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("reporting took %v, want no wait for the transaction", took)
		}
		await(t, s, func(v *store.View) bool { return count(v, running) == tasks })
		if n := s.View().Version() - before; n > 20 {
			t.Errorf("%d reports took %d transactions, want at most 20", 3*tasks, n)
		}
	})
}

// lossy is a log that drops all proposals while loses is set.
type lossy struct {
	disk
	loses atomic.Bool
}

func (m *lossy) Propose(r *swarmv1.InternalRaftRequest, done func(uint64, error)) {
	if m.loses.Load() {
		done(0, store.ErrNotLeader)
		return
	}
	m.disk.Propose(r, done)
}

func TestUpdateTaskStatus_survivesDroppedProposals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 1, ready)
		create(t, s, task("a", "n0", assigned))
		log := &lossy{disk: disk{index: s.View().Version()}}
		s.Follow()
		s.Lead(log, s.View().Version())
		d, stop := lead(t, s)
		defer stop()
		a := join(t, d, "n0")
		a.next()
		log.loses.Store(true)
		if err := a.report(d, "a", &swarmv1.TaskStatus{State: running}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		log.loses.Store(false)
		time.Sleep(time.Second)
		if got := s.View().Tasks.Get("a").GetStatus().GetState(); got != running {
			t.Errorf("the task is %v, want RUNNING", got)
		}
		if len(a.stream.ended) != 0 {
			t.Error("the node's session ended")
		}
	})
}

func TestConfirmed_waitsForANodeToReportInItsSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 2, ready)
		create(t, s, task("off", "n0", running), task("old", "n1", running), task("new", "n1", assigned))
		d, stop := lead(t, s)
		check := func(when string, want ...string) {
			t.Helper()
			synctest.Wait()
			for task := range s.View().Tasks.All() {
				if got := d.Confirmed(task); got != slices.Contains(want, task.GetId()) {
					t.Errorf("%s: Confirmed(%s) is %v", when, task.GetId(), got)
				}
			}
		}
		check("without sessions")
		id := (<-session(d, "n1", "").sent).GetSessionId()
		_, err := d.UpdateTaskStatus(as("n1"), &swarmv1.UpdateTaskStatusRequest{
			SessionId: id,
			Updates: []*swarmv1.UpdateTaskStatusRequest_TaskStatusUpdate{
				{TaskId: "new", Status: &swarmv1.TaskStatus{State: running}},
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		check("after a report", "new")
		beatFor := func(seconds int) {
			for range seconds {
				time.Sleep(time.Second)
				if _, err := beat(d, "n1", id); err != nil {
					t.Fatal(err)
				}
			}
		}
		beatFor(3)
		check("while the engine has not started", "new")
		withEngine := &swarmv1.SessionRequest{SessionId: id, Description: &swarmv1.NodeDescription{
			Engine: &swarmv1.EngineDescription{EngineVersion: "29.0.0"},
		}}
		<-call("n1", func(s *stream[swarmv1.SessionMessage]) error { return d.Session(withEngine, s) }).sent
		beatFor(2)
		check("while the node examines its containers")
		beatFor(1)
		check("three seconds after the engine's start", "new", "old")
		time.Sleep(2 * time.Second)
		check("after a missed heartbeat")
		<-session(d, "n1", "").sent
		check("after a restart of the node")
		stop()
		check("on a follower")
	})
}
