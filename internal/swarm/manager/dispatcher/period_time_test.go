package dispatcher_test

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/dispatcher"
	"github.com/skep/skep/internal/swarm/manager/store"
)

func setPeriod(t *testing.T, s *store.Store, period time.Duration) {
	t.Helper()
	write(t, s, func(tx *store.Tx) error {
		cluster := store.Copy(tx.Clusters.Get("c"))
		cluster.Spec = &swarmv1.ClusterSpec{Dispatcher: &swarmv1.DispatcherConfig{HeartbeatPeriod: durationpb.New(period)}}
		return tx.Update(cluster)
	})
}

// report sends an empty status update.
func report(t *testing.T, d *dispatcher.Dispatcher, nodeID, session string) {
	t.Helper()
	if _, err := d.UpdateTaskStatus(as(nodeID), &swarmv1.UpdateTaskStatusRequest{SessionId: session}); err != nil {
		t.Fatal(err)
	}
}

func TestHeartbeat_isDueAfterThePeriodThatTheNodeReceivedLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 1, ready)
		setPeriod(t, s, time.Minute)
		d, stop := lead(t, s)
		defer stop()
		n0 := sessionOf(d, "n0")
		answer, err := beat(d, "n0", n0)
		if err != nil {
			t.Fatal(err)
		}
		setPeriod(t, s, 5*time.Second)
		report(t, d, "n0", n0)
		time.Sleep(answer.GetPeriod().AsDuration())
		if state(s, "n0") != ready {
			t.Fatal("the node was marked as down before its next heartbeat was due")
		}
		if answer, err = beat(d, "n0", n0); err != nil || answer.GetPeriod().AsDuration() > 6*time.Second {
			t.Fatalf("got the heartbeat period %v, error %v; want at most 6s", answer.GetPeriod(), err)
		}
		if took := downAfter(s, "n0"); took < 14*time.Second || took > 16*time.Second {
			t.Errorf("after the last heartbeat, the node was marked as down after %v, want 14s to 16s", took)
		}
	})
}

func TestHeartbeat_longerPeriodAppliesOnceTheNodeHasReceivedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 1, ready)
		setPeriod(t, s, 5*time.Second)
		d, stop := lead(t, s)
		defer stop()
		n0 := sessionOf(d, "n0")
		if _, err := beat(d, "n0", n0); err != nil {
			t.Fatal(err)
		}
		setPeriod(t, s, time.Minute)
		report(t, d, "n0", n0)
		if took := downAfter(s, "n0"); took > 16*time.Second {
			t.Errorf("the node was marked as down after %v, want at most 16s", took)
		}
	})
}

// An engine whose manager has failed without closing the connection notices that with its next
// heartbeat.
func TestRun_allowsForALongerPeriodOfThePreviousLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 1, ready)
		d := dispatcher.New(dispatcher.Config{Store: s, Members: members})
		for _, period := range []time.Duration{time.Minute, time.Second} {
			setPeriod(t, s, period)
			d.PeriodChanged() // as a follower
		}
		time.Sleep(10 * time.Second)
		defer run(t, d)()
		time.Sleep(50 * time.Second)
		if state(s, "n0") != ready {
			t.Error("the node was marked as down before its next heartbeat was due")
		}
		if took := downAfter(s, "n0"); took > 7*time.Second {
			t.Errorf("the node was marked as down %v late, want at most 7s", took)
		}
	})
}
