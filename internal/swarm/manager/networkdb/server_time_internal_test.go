package networkdb

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/compat"
	"github.com/skep/skep/internal/swarm/manager/store"
)

func TestFollow_sendsHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startManager(t, hasLeader, node("n1")).follow("n1", "", replica{})
		f.next()
		for range 10 {
			last := time.Now()
			if m := f.next(); len(m.GetNetworks()) != 0 || time.Since(last) != heartbeatInterval {
				t.Fatalf("got %[2]v after %[1]v, want an empty message after %[3]v", time.Since(last), m, heartbeatInterval)
			}
		}
	})
}

func TestFollow_sendsChangesOfTheIngressNetworkWithoutWaitingForAHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startManager(t, hasLeader, overlay("ingress"), node("n1", "ingress"))
		f := m.follow("n1", "", replica{})
		f.next()
		began := time.Now()
		m.write(node("n2", "ingress"))
		f.until("n2 is in the network", func(l replica) bool { return l["ingress"].items["n2"] != nil })
		if took := time.Since(began); took >= heartbeatInterval {
			t.Errorf("the change took %v, want less than %v", took, heartbeatInterval)
		}
	})
}

func TestFollow_batchesChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startManager(t, hasLeader, overlay("red"), node("n1", "red"))
		f := m.follow("n1", "", replica{})
		f.next()
		time.Sleep(heartbeatInterval / 2)
		began := time.Now()
		var writer sync.WaitGroup
		defer writer.Wait()
		writer.Go(func() {
			for i := range 1000 {
				m.write(task(fmt.Sprint(i), "n1", running, "red"))
				time.Sleep(time.Millisecond)
			}
		})
		messages := 0
		for ; stateOf(f.replica, "red", "999") == ""; messages++ {
			f.next()
			if messages == 0 && time.Since(began) > batchDelay {
				t.Errorf("the first change was sent after %v, want at most %v", time.Since(began), batchDelay)
			}
		}
		if took := time.Since(began); messages > 101 || took > time.Second+batchDelay {
			t.Errorf("1000 changes in a second took %d messages and %v", messages, took)
		}
	})
}

func TestFollow_endsAfterALongTimeWithoutALeader(t *testing.T) {
	for size, want := range map[int]time.Duration{1: 3 * time.Second, 1000: 12 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			var alone atomic.Bool
			f := startManager(t, func() bool { return !alone.Load() }, manyNodes(size)...).follow("n0", "", replica{})
			f.next()
			alone.Store(true)
			f.next()
			f.next()
			alone.Store(false)
			f.next()
			alone.Store(true)
			began := time.Now()
			var err error
			for err == nil {
				_, err = f.stream.Recv()
			}
			if took := time.Since(began); status.Code(err) != codes.Unavailable || took < want || took > want+2*f.server.heartbeat() {
				t.Errorf("%d nodes: the stream ended after %v with %v, want Unavailable after %v", size, took, err, want)
			}
		})
	}
}

func manyNodes(count int) (nodes []store.Object) {
	for i := range count {
		nodes = append(nodes, node(fmt.Sprint("n", i)))
	}
	return nodes
}

func TestSettle_returnsNodesWithoutAcknowledgment(t *testing.T) {
	for _, c := range []struct {
		name          string
		time, want    time.Duration
		leaves, taken bool
		silent        []string
	}{
		{"all nodes have acknowledged it", time.Minute, 0, true, true, nil},
		{"two have not", time.Minute, settleTimeout, true, false, []string{"n1", "n2"}},
		{"two have not, and the caller has little time", time.Second, time.Second - replyMargin, true, false, []string{"n1", "n2"}},
		{"the task is not to be stopped", time.Minute, settleTimeout, false, true, []string{"n1", "n2"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				one := task("t1", "n1", running, "red")
				if c.leaves {
					leaving(one)
				}
				m := startManager(t, hasLeader, overlay("red"), node("n1"), node("n2", "red"), node("n3", "red"), one)
				for _, id := range []string{"n1", "n2"} {
					f := m.follow(id, "", replica{})
					f.next()
					if c.taken {
						f.ack()
					}
				}
				synctest.Wait()
				ctx, cancel := context.WithTimeout(m.as("n1"), c.time)
				defer cancel()
				began := time.Now()
				r, err := m.api.Settle(ctx, &skepv1.SettleRequest{TaskId: "t1"})
				must(t, err)
				if took := time.Since(began); took != c.want || !slices.Equal(r.GetSilent(), c.silent) {
					t.Errorf("Settle returned after %v with the silent nodes %q, want %v and %q", took, r.GetSilent(), c.want, c.silent)
				}
			})
		})
	}
}

func TestSettle_doesNotWaitForADisconnectedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startManager(t, hasLeader, overlay("red"), node("n1"), node("n2", "red"), leaving(task("t1", "n1", running, "red")))
		f := m.follow("n2", "", replica{})
		f.next()
		answer := settle(m, "n1", "t1")
		synctest.Wait()
		select {
		case got := <-answer:
			t.Fatalf("Settle returned too early: %v", got)
		default:
		}
		began := time.Now()
		f.hangUp()
		if got := <-answer; got.err != nil || len(got.GetSilent()) > 0 || time.Since(began) > time.Millisecond {
			t.Errorf("Settle returned after %v with %v", time.Since(began), got)
		}
	})
}

// A node that doesn't read delays only itself.
func TestFollow_doesNotWaitForASlowReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startManager(t, hasLeader, overlay("red"), node("n1", "red"), node("n2", "red"))
		slow, fast := m.follow("n1", "", replica{}), m.follow("n2", "", replica{})
		slow.next()
		fast.next()
		for i := range 100 {
			one := task(fmt.Sprint("t", i%2), "n1", running, "red")
			one.Spec = &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Attachment{Attachment: &swarmv1.NetworkAttachmentSpec{}}}
			one.Networks[0].Aliases = []string{fmt.Sprintf("%0100000d", i)}
			m.write(one)
			fast.until("there is a change", func(l replica) bool {
				m, _ := l["red"].items[one.GetId()].(*skepv1.Member)
				return m != nil && m.GetAliases()[0] == one.GetNetworks()[0].GetAliases()[0]
			})
		}
		slow.until("the last change has arrived", func(l replica) bool {
			m, _ := l["red"].items["t1"].(*skepv1.Member)
			return m != nil && m.GetAliases()[0] == fmt.Sprintf("%0100000d", 99)
		})
	})
}

func TestFollow_sendsFewerHeartbeatsInALargeSwarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startManager(t, hasLeader, manyNodes(1000)...)
		synctest.Wait() // the server wakes all streams at its start
		f := m.follow("n1", "", replica{})
		announced := time.Duration(f.next().GetKeepaliveMs()) * time.Millisecond
		began := time.Now()
		f.next()
		if took := time.Since(began); took != maxHeartbeat || announced != maxHeartbeat {
			t.Errorf("a heartbeat after %v, announced as %v, want %v", took, announced, maxHeartbeat)
		}
	})
}

func TestFollow_refusesANodeThatWouldMisreadTheUpdates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startManager(t, hasLeader, manyNodes(2)...)
		stream, err := m.api.Follow(m.as("n1"))
		must(t, err)
		must(t, stream.Send(&skepv1.FollowRequest{Patient: true}))
		if _, err := stream.Recv(); !strings.Contains(fmt.Sprint(err), compat.Remedy) {
			t.Errorf("got %v, want the refusal", err)
		}
	})
}

// exhaustPace makes all changes wait for the next heartbeat, as in a burst.
func (m *manager) exhaustPace() {
	for range messagesAtOnce + 60*messagesPerSecond {
		m.server.pace.Reserve()
	}
}

func TestFollow_sendsChangesOfABurstWithTheHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startManager(t, hasLeader, overlay("red"), node("n1", "red"))
		m.exhaustPace()
		f := m.follow("n1", "", replica{})
		f.next()
		began := time.Now()
		m.write(task("t1", "n1", running, "red"))
		if f.next(); stateOf(f.replica, "red", "t1") == "" || time.Since(began) != heartbeatInterval {
			t.Errorf("got %v after %v, want the task after %v", f.replica, time.Since(began), heartbeatInterval)
		}
	})
}

func TestSettle_isNotDelayedByABurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startManager(t, hasLeader, overlay("red"), node("n1"), node("n2", "red"), task("t1", "n1", running, "red"))
		m.exhaustPace()
		f := m.follow("n2", "", replica{})
		f.next()
		stopping := task("t1", "n1", running, "red")
		leaving(stopping)
		m.write(stopping)
		go func() { f.next(); f.ack() }()
		began := time.Now()
		r, err := m.api.Settle(m.as("n1"), &skepv1.SettleRequest{TaskId: "t1"})
		if took := time.Since(began); err != nil || len(r.GetSilent()) > 0 || took > batchDelay {
			t.Errorf("got %v, %v after %v, want no silent nodes within %v", r, err, took, batchDelay)
		}
	})
}
