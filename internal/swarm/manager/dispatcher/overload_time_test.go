package dispatcher_test

import (
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/swarm/manager/dispatcher"
)

// beatLate lets nodes n0, n1, … send two heartbeats, the second one later than it is due. It returns their sessions.
func beatLate(t *testing.T, d *dispatcher.Dispatcher, nodes int, late time.Duration) (sessions []string) {
	t.Helper()
	for i := range nodes {
		sessions = append(sessions, sessionOf(d, fmt.Sprint("n", i)))
	}
	for _, pause := range []time.Duration{0, time.Second + late} {
		time.Sleep(pause)
		for i, session := range sessions {
			periodOf(t, d, fmt.Sprint("n", i), session)
		}
	}
	return sessions
}

// periodOf sends a heartbeat, and returns the period of the answer without its jitter.
func periodOf(t *testing.T, d *dispatcher.Dispatcher, nodeID, session string) time.Duration {
	t.Helper()
	answer, err := beat(d, nodeID, session)
	if err != nil {
		t.Fatal(err)
	}
	return answer.GetPeriod().AsDuration().Round(time.Second)
}

func TestHeartbeat_periodGrowsOnlyIfManyNodesAreLate(t *testing.T) {
	for _, c := range []struct {
		name                   string
		nodes                  int
		late, configured, want time.Duration
	}{
		{name: "ten nodes", nodes: 10, late: 600 * time.Millisecond, want: 5 * time.Second},
		{name: "nine nodes", nodes: 9, late: 600 * time.Millisecond, want: time.Second},
		{name: "a slow network", nodes: 20, late: 400 * time.Millisecond, want: time.Second},
		{name: "a configured period", nodes: 20, late: time.Second, configured: time.Second, want: time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := swarm(t, c.nodes, ready)
				setPeriod(t, s, c.configured)
				d, stop := lead(t, s)
				defer stop()
				sessions := beatLate(t, d, c.nodes, c.late)
				if got := periodOf(t, d, "n0", sessions[0]); got != c.want {
					t.Errorf("the period is %v, want %v", got, c.want)
				}
			})
		})
	}
}

func TestHeartbeat_periodReturnsAfterAnOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 10, ready)
		d, stop := lead(t, s)
		defer stop()
		sessions := beatLate(t, d, 10, time.Second)
		began := time.Now()
		for periodOf(t, d, "n0", sessions[0]) != time.Second && time.Since(began) < time.Minute {
			time.Sleep(5 * time.Second)
		}
		if took := time.Since(began); took != 20*time.Second || state(s, "n0") != ready {
			t.Errorf("the period returned after %v, want 20s; the node is %v", took, state(s, "n0"))
		}
	})
}

func TestRun_allowsForThePeriodOfAnOverloadUnderThePreviousLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, stop := lead(t, swarm(t, 10, ready))
		s := swarm(t, 1, ready)
		next := dispatcher.New(dispatcher.Config{Store: s, Members: members, Leader: newFollower(t, old)})
		next.PeriodChanged()
		time.Sleep(time.Minute) // a manager that has just started waits longer for all nodes
		sessions := beatLate(t, old, 10, time.Second)
		// This returns when the node's next heartbeat is due. It needs another period to find its manager lost.
		if err := next.Exchange(&beatingNode{id: "n0", session: sessions[0], left: 1}); err != io.EOF {
			t.Fatal(err)
		}
		stop()
		defer run(t, next)()
		if took := downAfter(s, "n0"); took < 10*time.Second || took > 12*time.Second {
			t.Errorf("the node was marked as down after %v, want 10s to 12s", took)
		}
	})
}
