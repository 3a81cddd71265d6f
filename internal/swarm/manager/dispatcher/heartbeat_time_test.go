package dispatcher_test

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/dispatcher"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// liveNode is a node that sends heartbeats, and starts a new session when its session has ended.
type liveNode struct {
	id     string
	silent atomic.Bool // for whatever reason
}

func (n *liveNode) run(d *dispatcher.Dispatcher, over chan struct{}) {
	for session := ""; ; {
		pause := 500 * time.Millisecond
		if !n.silent.Load() {
			if answer, err := beat(d, n.id, session); err == nil {
				pause = answer.GetPeriod().AsDuration()
			} else {
				if session = sessionOf(d, n.id); session != "" {
					pause = 0
				}
			}
		}
		select {
		case <-time.After(pause):
		case <-over:
			return
		}
	}
}

// sessionOf starts a session and leaves its stream open.
func sessionOf(d *dispatcher.Dispatcher, id string) string {
	stream := session(d, id, "")
	select {
	case first := <-stream.sent:
		return first.GetSessionId()
	case <-stream.ended:
		return ""
	}
}

// startNodes returns running nodes n0, n1, … and the store of a dispatcher that has led them for a
// minute.
func startNodes(t *testing.T, size int) (*store.Store, []*liveNode) {
	s := swarm(t, size, ready)
	d, stop := lead(t, s)
	over := make(chan struct{})
	t.Cleanup(func() { close(over); stop() })
	all := make([]*liveNode, size)
	for i := range all {
		all[i] = &liveNode{id: fmt.Sprint("n", i)}
		go all[i].run(d, over)
	}
	time.Sleep(time.Minute)
	return s, all
}

// downAfter returns how long it takes until a node is DOWN, at most a minute.
func downAfter(s *store.Store, id string) time.Duration {
	began := time.Now()
	for state(s, id) != down && time.Since(began) < time.Minute {
		time.Sleep(10 * time.Millisecond)
	}
	return time.Since(began)
}

func TestRun_detectsASingleFailedNodeFast(t *testing.T) {
	for _, size := range []int{1, 2, 3, 5, 50} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, nodes := startNodes(t, size)
				nodes[0].silent.Store(true)
				if took := downAfter(s, "n0"); took < 1900*time.Millisecond || took > 3100*time.Millisecond {
					t.Errorf("the silent node was marked as down after %v, want about 2s to 3s", took)
				}
				for _, n := range nodes[1:] {
					if state(s, n.id) != ready {
						t.Errorf("node %s was marked as down, too", n.id)
					}
				}
			})
		})
	}
}

func TestRun_extendsDeadlinesWhenManyNodesAreSilent(t *testing.T) {
	for _, c := range []struct{ nodes, silent int }{{2, 2}, {3, 2}, {3, 3}, {5, 2}, {5, 5}, {50, 17}, {50, 50}} {
		t.Run(fmt.Sprint(c.silent, " of ", c.nodes), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, nodes := startNodes(t, c.nodes)
				fall := func(silent bool) {
					for _, n := range nodes[:c.silent] {
						n.silent.Store(silent)
					}
				}
				fall(true)
				time.Sleep(13 * time.Second)
				fall(false)
				time.Sleep(time.Minute)
				for _, n := range nodes {
					if v := s.View().Nodes.Get(n.id); v.GetStatus().GetState() != ready || v.GetMeta().GetUpdatedAt().AsTime().After(time.Now().Add(-time.Minute)) {
						t.Errorf("node %s was marked as down", n.id)
					}
				}
				fall(true)
				if took := downAfter(s, "n0"); took < 13*time.Second || took > 15*time.Second+100*time.Millisecond {
					t.Errorf("the silent node n0 was marked as down after %v, want 13s to 15.1s", took)
				}
			})
		})
	}
}

func TestRun_detectsTheFailedNodeOnceTheOthersAreBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, nodes := startNodes(t, 5)
		for _, n := range nodes {
			n.silent.Store(true)
		}
		time.Sleep(4 * time.Second)
		for _, n := range nodes[1:] {
			n.silent.Store(false)
		}
		if took := downAfter(s, "n0"); took > 4*time.Second {
			t.Errorf("the failed node was marked as down %v after the others were back, want at most 4s", took)
		}
	})
}

// While the leader's own timers are late, it can't know which nodes are silent.
func TestRun_extendsDeadlinesWhileTheLeaderIsLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var late atomic.Bool
		s := swarm(t, 3, ready)
		d := dispatcher.New(dispatcher.Config{Store: s, Members: func() []*swarmv1.WeightedPeer {
			if late.Swap(false) {
				time.Sleep(1300 * time.Millisecond)
			}
			return members()
		}})
		over := make(chan struct{})
		defer close(over)
		defer run(t, d)()
		nodes := []*liveNode{{id: "n0"}, {id: "n1"}, {id: "n2"}}
		for _, n := range nodes {
			go n.run(d, over)
		}
		time.Sleep(time.Minute)
		late.Store(true)
		time.Sleep(3 * time.Second)
		nodes[0].silent.Store(true)
		if took := downAfter(s, "n0"); took < 10*time.Second || took > 16*time.Second {
			t.Errorf("with a late leader, the silent node was marked as down after %v, want 10s to 16s", took)
		}
		time.Sleep(time.Minute)
		nodes[1].silent.Store(true)
		if took := downAfter(s, "n1"); took > 3100*time.Millisecond {
			t.Errorf("a minute later, another silent node was marked as down after %v, want at most 3.1s", took)
		}
	})
}

// slowLog is a slow log handler, which delays its caller as a busy machine does.
type slowLog struct{ slog.Handler }

func (s slowLog) Enabled(context.Context, slog.Level) bool { return true }

func (s slowLog) Handle(context.Context, slog.Record) error {
	time.Sleep(1100 * time.Millisecond)
	return nil
}

func TestRun_noticesDelaysWithinOneIteration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 7, ready)
		d := dispatcher.New(dispatcher.Config{Store: s, Members: members, Logger: slog.New(slowLog{slog.DiscardHandler})})
		over := make(chan struct{})
		defer close(over)
		defer run(t, d)()
		for i := 2; i < 7; i++ {
			go (&liveNode{id: fmt.Sprint("n", i)}).run(d, over)
		}
		n0, n1 := sessionOf(d, "n0"), sessionOf(d, "n1")
		say := func(id, session string) {
			if _, err := beat(d, id, session); err != nil {
				t.Errorf("%s: %v", id, err)
			}
		}
		say("n0", n0) // the last heartbeat
		time.Sleep(500 * time.Millisecond)
		say("n1", n1)
		time.Sleep(3650 * time.Millisecond) // the leader was late meanwhile, so it received n1's heartbeat late
		if state(s, "n0") != down {
			t.Error("the silent node was not marked as down")
		}
		say("n1", n1)
	})
}

// Nodes fail one after the other when each gets the tasks of the one before and is overloaded by
// them.
func TestRun_extendsDeadlinesWhenNodesFailOneByOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, nodes := startNodes(t, 5)
		nodes[0].silent.Store(true)
		downAfter(s, "n0")
		nodes[1].silent.Store(true)
		time.Sleep(5 * time.Second)
		if state(s, "n1") != ready {
			t.Error("the second failed node was marked as down as fast as the first")
		}
		time.Sleep(11 * time.Second)
		if state(s, "n1") != down {
			t.Error("the second failed node was not marked as down")
		}
	})
}

// One of three machines loses power, and it was the leader. One of the others is slow to find the
// new leader.
func TestRun_detectsThatThePreviousLeaderFailed(t *testing.T) {
	for name, delay := range map[string]time.Duration{"all others come at once": 0, "one other comes late": 7 * time.Second} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := swarm(t, 3, ready)
				d := dispatcher.New(dispatcher.Config{Store: s, Members: members})
				time.Sleep(time.Minute) // as a follower
				over := make(chan struct{})
				defer close(over)
				defer run(t, d)()
				go (&liveNode{id: "n1"}).run(d, over)
				late := &liveNode{id: "n2"}
				late.silent.Store(true)
				time.AfterFunc(delay, func() { late.silent.Store(false) })
				go late.run(d, over)
				if took := downAfter(s, "n0"); took > 9100*time.Millisecond || delay == 0 && took > 6100*time.Millisecond {
					t.Errorf("the failed node was marked as down after %v", took)
				}
				if state(s, "n2") != ready {
					t.Error("the node that reconnected late was marked as down")
				}
			})
		})
	}
}
