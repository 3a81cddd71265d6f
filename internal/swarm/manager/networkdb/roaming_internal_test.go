package networkdb

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/testing/longtest"
)

// laggingManager applies the commits of a store some time after they are made.
type laggingManager struct {
	state   *networkState
	epoch   string
	pending []*store.Commit
}

// roamingNode goes from manager to manager.
type roamingNode struct {
	replica replica
	epoch   string
}

// follow receives the first messages of a stream, as many as take returns. It reports whether these were all.
func (n *roamingNode) follow(m *laggingManager, limit int, take func(all int) int) bool {
	request := &skepv1.FollowRequest{Epoch: n.epoch, Versions: n.replica.versions(), Patient: true, Compact: true}
	parts := messages(m.state, "n0", knownVersions(request, m.epoch), limit)
	taken := take(len(parts))
	for _, part := range parts[:taken] {
		n.replica.take(part)
	}
	n.epoch = m.epoch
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
