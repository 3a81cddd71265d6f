package networkdb

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/testing/longtest"
)

func TestFollow_resumesAtAnotherManager(t *testing.T) {
	start := func(t *testing.T, second string) *manager {
		m := startManager(t, hasLeader, overlay("red"), overlay("blue"), node("n1"), task("t1", "n1", running, "red", "blue"))
		synctest.Wait()
		m.write(task(second, "n1", running, "red"))
		synctest.Wait()
		return m
	}
	for _, c := range []struct {
		name, second      string
		networks, members int
	}{
		{"that had the same state", "t2", 1, 1},
		{"that had another state in the same version", "other", 2, 4},
	} {
		synctest.Test(t, func(t *testing.T) {
			old := start(t, "t2").follow("n1", "", replica{})
			old.next()
			next := start(t, c.second)
			next.write(task("t3", "n1", running, "red"))
			synctest.Wait()
			f := next.resume("n1", old)
			updates, members := f.next().GetNetworks(), 0
			for _, u := range updates {
				members += len(u.GetMembers())
			}
			if len(updates) != c.networks || members != c.members {
				t.Errorf("a manager %s sent %v, want %d networks with %d members", c.name, updates, c.networks, c.members)
			}
			if want := (replica{}).catchUp(newNetworkState(next.store.View(), 0), "n1", maxMessage); !f.replica.same(want) {
				t.Errorf("from a manager %s, the node has %v, want %v", c.name, f.replica, want)
			}
		})
	}
}

// A manager that has started later gives the same state a higher version than the node has.
func TestSettle_countsWhatANodeHasFromAnotherManager(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		objects := func() []store.Object {
			return []store.Object{overlay("red"), node("n1"), node("n2", "red"), leaving(task("t1", "n1", running, "red"))}
		}
		first := startManager(t, hasLeader, objects()...)
		synctest.Wait()
		first.write(node("n3"))
		synctest.Wait()
		old := first.follow("n2", "", replica{})
		old.next()

		next := startManager(t, hasLeader, objects()...)
		next.write(node("n3"))
		synctest.Wait()
		next.server.state = newNetworkState(next.store.View(), 0)
		f := next.resume("n2", old)
		if m := f.next(); len(m.GetNetworks()) > 0 {
			t.Fatalf("got %v, want no updates", m)
		}
		f.ack()
		synctest.Wait()
		began := time.Now()
		r, err := next.api.Settle(next.as("n1"), &skepv1.SettleRequest{TaskId: "t1"})
		if took := time.Since(began); err != nil || len(r.GetSilent()) > 0 || took > 0 {
			t.Errorf("got %v, %v after %v, want no silent nodes at once", r, err, took)
		}
	})
}

func TestPassedThrough_knowsOnlyRecentVersions(t *testing.T) {
	b := &networkState{}
	for range maxDigests + 1 {
		b.version, b.digest = b.version+2, b.digest+1
		b.recordDigest()
	}
	for _, c := range []struct {
		version, digest uint64
		want            bool
	}{
		{b.version, b.digest, true}, {b.version - 1, b.digest - 1, true},
		{b.version - 1, b.digest, false}, {b.version + 1, b.digest, false}, {2, 1, false}, {0, 0, false},
	} {
		if got := b.passedThrough(&skepv1.Position{Version: c.version, Digest: c.digest}); got != c.want {
			t.Errorf("version %d with digest %d: got %v, want %v", c.version, c.digest, got, c.want)
		}
	}
}

// laggingManager applies the commits of a store some time after they are made.
type laggingManager struct {
	state   *networkState
	epoch   string
	pending []*store.Commit
}

// roamingNode goes from manager to manager.
type roamingNode struct {
	replica  replica
	epoch    string
	position *skepv1.Position
}

// follow receives the first messages of a stream, as many as take returns. It reports whether these were all.
func (n *roamingNode) follow(m *laggingManager, limit int, take func(all int) int) bool {
	request := &skepv1.FollowRequest{Epoch: n.epoch, Versions: n.replica.versions(), Position: n.position}
	parts := messages(m.state, "n0", m.state.knownVersions(request, m.epoch), limit)
	taken := take(len(parts))
	for _, part := range parts[:taken] {
		n.replica.take(part)
	}
	if n.epoch, n.position = m.epoch, nil; taken == len(parts) {
		n.position = m.state.position()
	}
	return taken == len(parts)
}

// Managers lag and restart, one of them has a store with another history, and streams break. A node that has
// received all that a manager has to send has that manager's state.
func TestKnownVersions_convergeOnAnyManager(t *testing.T) {
	longtest.Check(t, func(r *rapid.T) {
		var stores [2]*simulation
		for i := range stores {
			stores[i] = &simulation{store: storetest.New(t)}
			_, stores[i].watch = stores[i].store.Watch()
		}
		var managers [3]*laggingManager // the last one has the second store
		restart := func(i int) {
			managers[i] = &laggingManager{state: newNetworkState(stores[i/2].store.View(), 0), epoch: randomid.New()}
		}
		for i := range managers {
			restart(i)
		}
		anyManager := rapid.IntRange(0, len(managers)-1)
		n := &roamingNode{replica: replica{}}
		r.Repeat(map[string]func(*rapid.T){
			"change": func(r *rapid.T) {
				changed := anyManager.Draw(r, "manager") / 2
				commits := stores[changed].commit(r, rapid.IntRange(1, 8).Draw(r, "times"))
				for i, m := range managers {
					if i/2 == changed {
						m.pending = slices.Concat(m.pending, commits)
					}
				}
			},
			"catch up": func(r *rapid.T) {
				m := managers[anyManager.Draw(r, "manager")]
				for lag := rapid.IntRange(0, 1).Draw(r, "lag"); len(m.pending) > lag; m.pending = m.pending[1:] {
					m.state.apply(m.pending[0])
				}
			},
			"restart": func(r *rapid.T) { restart(anyManager.Draw(r, "manager")) },
			"follow": func(r *rapid.T) {
				m := managers[anyManager.Draw(r, "manager")]
				take := func(all int) int { return max(1, all-rapid.IntRange(0, 2).Draw(r, "missed")) }
				if !n.follow(m, rapid.IntRange(1, 500).Draw(r, "limit"), take) {
					return
				}
				if want := (replica{}).catchUp(m.state, "n0", maxMessage); !n.replica.same(want) {
					r.Fatalf("the node has\n%v\nwant\n%v", n.replica, want)
				}
			},
		})
	})
}
