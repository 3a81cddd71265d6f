package dispatcher_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/dispatcher"
	"github.com/skep/skep/internal/swarm/manager/store"
)

func TestRun_extendsDeadlinesWhenTheLeaderItselfWasLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 1, ready)
		var asleep atomic.Int64
		d := dispatcher.New(dispatcher.Config{Store: s, Members: func() []*swarmv1.WeightedPeer {
			time.Sleep(time.Duration(asleep.Swap(0)))
			return members()
		}})
		defer run(t, d)()
		id := (<-session(d, "n0", "").sent).GetSessionId()
		for range 20 {
			if _, err := beat(d, "n0", id); err != nil {
				t.Fatal(err)
			}
			asleep.Store(int64(10 * time.Second))
			time.Sleep(11*time.Second + 500*time.Millisecond) // heartbeats were delayed, and the next one is due soon
		}
		if state(s, "n0") != ready {
			t.Error("the node was marked as down although the leader itself was late")
		}
	})
}

func TestRun_rewritesNoNodeThatFindsTheNewLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 3, ready)
		d := dispatcher.New(dispatcher.Config{Store: s, Members: members})
		time.Sleep(time.Minute) // as a follower
		defer run(t, d)()
		began := time.Now()
		time.Sleep(time.Second)
		n0 := <-session(d, "n0", "of the former leader").sent
		before := s.View().Nodes.Get("n0")
		// n1 has not noticed the change yet, and still sends heartbeats. n2 has failed with the
		// leader.
		if _, err := beat(d, "n1", "of the former leader"); status.Code(err) != codes.NotFound {
			t.Fatal(err)
		}
		for state(s, "n2") != down {
			if _, err := beat(d, "n0", n0.GetSessionId()); err != nil {
				t.Fatal(err)
			}
			_, _ = beat(d, "n1", "of the former leader")
			time.Sleep(time.Second)
		}
		if took := time.Since(began); took < 4*time.Second || took > 7*time.Second {
			t.Errorf("the failed node was marked as down after %v, want 4s to 7s", took)
		}
		if state(s, "n1") != ready {
			t.Error("a node that sends heartbeats is down")
		}
		if s.View().Nodes.Get("n0") != before {
			t.Error("a node that reconnected in time was written again")
		}
	})
}

func TestRun_shortHeartbeatPeriodsDontShortenTheTakeover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 1, ready)
		write(t, s, func(tx *store.Tx) error {
			cluster := store.Copy(tx.Clusters.Get("c"))
			cluster.Spec = &swarmv1.ClusterSpec{Dispatcher: &swarmv1.DispatcherConfig{HeartbeatPeriod: durationpb.New(200 * time.Millisecond)}}
			return tx.Update(cluster)
		})
		d := dispatcher.New(dispatcher.Config{Store: s, Members: members})
		time.Sleep(time.Minute) // as a follower
		defer run(t, d)()
		time.Sleep(5 * time.Second)
		synctest.Wait()
		if state(s, "n0") != ready {
			t.Error("the node was marked as down too early")
		}
	})
}

// Each upgrade restarts the leader, which needs as long for that as any other node.
func TestRun_waitsForAPredecessorThatRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 1, ready)
		d := dispatcher.New(dispatcher.Config{Store: s, Members: members, Predecessor: func() string { return "n0" }})
		time.Sleep(time.Minute) // as a follower
		defer run(t, d)()
		time.Sleep(9 * time.Second)
		if state(s, "n0") != ready {
			t.Error("the node was marked as down too early")
		}
		time.Sleep(2 * time.Second)
		if state(s, "n0") != down {
			t.Error("the node was not marked as down after 11s")
		}
	})
}

func TestRun_waitsLongerWhenAllManagersHaveJustStarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 1, ready)
		_, stop := lead(t, s)
		defer stop()
		time.Sleep(11 * time.Second)
		if state(s, "n0") != ready {
			t.Error("the node was marked as down too early")
		}
		time.Sleep(2 * time.Second)
		if state(s, "n0") != down {
			t.Error("the node was not marked as down after 13s")
		}
	})
}

func TestRun_waitsForNewNodesToConnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 1, unknown)
		_, stop := lead(t, s)
		defer stop()
		time.Sleep(30 * time.Second)
		write(t, s, func(tx *store.Tx) error { return tx.Create(&swarmv1.Node{Id: "new"}) })
		time.Sleep(29 * time.Second)
		if state(s, "n0") != unknown {
			t.Error("a new node was marked as down too early")
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if state(s, "n0") != down || state(s, "new") != unknown {
			t.Errorf("n0 is %v, want down; new is %v, want unknown", state(s, "n0"), state(s, "new"))
		}
		time.Sleep(time.Minute)
		if state(s, "new") != down {
			t.Error("a node that never connected is not down")
		}
	})
}

func TestHeartbeat_periodGrowsWithTheNumberOfNodesUnlessConfigured(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			nodes     int
			set, want time.Duration
		}{
			{1, 0, time.Second},
			{400, 0, time.Second},
			{1000, 0, 2500 * time.Millisecond},
			{3000, 0, 3 * time.Second},
			{1, 7 * time.Second, 7 * time.Second},
			{3000, time.Second, time.Second},
			{1, time.Nanosecond, 100 * time.Millisecond},
		} {
			s := swarm(t, c.nodes, down)
			write(t, s, func(tx *store.Tx) error {
				cluster := store.Copy(tx.Clusters.Get("c"))
				cluster.Spec = &swarmv1.ClusterSpec{Dispatcher: &swarmv1.DispatcherConfig{HeartbeatPeriod: durationpb.New(c.set)}}
				return tx.Update(cluster)
			})
			d, stop := lead(t, s)
			node := session(d, "n0", "")
			answer, err := beat(d, "n0", (<-node.sent).GetSessionId())
			if got := answer.GetPeriod().AsDuration(); err != nil || got < c.want*9/10 || got > c.want*11/10 {
				t.Errorf("%d nodes, set to %v: got %v, %v, want about %v", c.nodes, c.set, got, err, c.want)
			}
			stop()
		}
	})
}

func TestAssignments_stayOpenWithoutTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 1, ready)
		d, stop := lead(t, s)
		id := (<-session(d, "n0", "").sent).GetSessionId()
		assignments := func(session string) *stream[swarmv1.AssignmentsMessage] {
			return call("n0", func(s *stream[swarmv1.AssignmentsMessage]) error {
				return d.Assignments(&swarmv1.AssignmentsRequest{SessionId: session}, s)
			})
		}
		if err := <-assignments("other").ended; status.Code(err) != codes.InvalidArgument {
			t.Errorf("another session got %v", err)
		}
		all := assignments(id)
		if m := <-all.sent; m.GetType() != swarmv1.AssignmentsMessage_COMPLETE || m.GetAppliesTo() != "" || m.GetResultsIn() == "" || len(m.GetChanges()) != 0 {
			t.Errorf("got %v", m)
		}
		synctest.Wait()
		if len(all.ended) != 0 {
			t.Error("the stream without tasks ended")
		}
		stop()
		if err := <-all.ended; status.Code(err) != codes.Aborted {
			t.Errorf("the stream ended with %v after the loss of leadership, want Aborted", err)
		}
	})
}

func TestUpdateTaskStatus_dropsUnknownTasksAndRefusesThoseOfOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 1, ready)
		write(t, s, func(tx *store.Tx) error { return tx.Create(&swarmv1.Task{Id: "theirs", NodeId: "n9"}) })
		d, stop := lead(t, s)
		defer stop()
		id := (<-session(d, "n0", "").sent).GetSessionId()
		for task, want := range map[string]codes.Code{"unheard": codes.OK, "theirs": codes.PermissionDenied} {
			_, err := d.UpdateTaskStatus(as("n0"), &swarmv1.UpdateTaskStatusRequest{
				SessionId: id, Updates: []*swarmv1.UpdateTaskStatusRequest_TaskStatusUpdate{{TaskId: task}},
			})
			if status.Code(err) != want {
				t.Errorf("%s: got %v", task, err)
			}
		}
	})
}

func TestDispatcher_refusesWhileItDoesNotRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := dispatcher.New(dispatcher.Config{Store: swarm(t, 1, ready), Members: members})
		if _, err := beat(d, "n0", ""); status.Code(err) != codes.Aborted {
			t.Errorf("got %v", err)
		}
		early := session(d, "n0", "")
		time.Sleep(time.Second)
		defer run(t, d)()
		<-early.sent
	})
}
