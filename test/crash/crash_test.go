package crash_test

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.uber.org/goleak"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/rpc"
	"github.com/skep/skep/internal/testing/leaktest"
	"github.com/skep/skep/internal/testing/longtest"
	"github.com/skep/skep/test/crash/faultfs"
)

var (
	seedFlag = flag.Uint64("seed", 0, "when and how the disks fail; 0: as internal/testing/longtest says")
	cutsFlag = flag.Int("cuts", 0, "how often the power is cut; 0: 40 times, or 200 in the long run")
)

const (
	// tick is short so that elections are fast; otherwise the test would mostly wait.
	tick = 10 * time.Millisecond
	// waitTimeout detects tests that hang; it does not measure speed.
	waitTimeout = 3 * time.Minute
)

func TestMain(m *testing.M) {
	wal.SegmentSizeBytes = 16 << 10 // small, to have many segments
	// etcd's wal leaks this goroutine if it cannot open its directory.
	leaktest.Main(m, goleak.IgnoreAnyFunction("go.etcd.io/etcd/server/v3/storage/wal.(*filePipeline).run"))
}

// swarm is the cluster of three managers.
type swarm struct {
	managers []*manager
	network  *network
	cuts     atomic.Int64

	mu    sync.Mutex // guards the fields below
	leads *life
	next  chan struct{} // closed when leading changes
}

func (s *swarm) changed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.next)
	s.next = make(chan struct{})
}

// lead records whether the store of a life accepts changes.
func (s *swarm) lead(l *life, leads bool) {
	s.mu.Lock()
	if leads {
		s.leads = l
	} else if s.leads == l {
		s.leads = nil
	}
	s.mu.Unlock()
	s.changed()
}

// leader waits for a leader. It returns nil when ctx is done.
func (s *swarm) leader(ctx context.Context) *life {
	for {
		s.mu.Lock()
		l, next := s.leads, s.next
		s.mu.Unlock()
		if l != nil {
			return l
		}
		select {
		case <-next:
		case <-ctx.Done():
			return nil
		}
	}
}

// newSwarm creates three managers with working disks.
func newSwarm(t *testing.T, seed uint64) *swarm {
	s := &swarm{network: newNetwork(), next: make(chan struct{})}
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	for i := range 3 {
		m := &manager{name: fmt.Sprintf("manager%d:2377", i+1), swarm: s, network: s.network, disk: faultfs.New(t, seed+uint64(i)), folder: "raft", random: rand.New(rand.NewPCG(seed, uint64(i)))}
		m.keys = &keys{disk: m.disk}
		m.me = &swarmv1.RaftMember{RaftId: uint64(i + 1), NodeId: m.name, Addr: m.name}
		server, health := newServer(), rpc.NewHealth()
		health.Set(rpc.HealthRaft, true)
		swarmv1.RegisterHealthServer(server, health)
		m.server.Register(server)
		listener := s.network.listen(m.name)
		go server.Serve(listener)
		t.Cleanup(func() {
			if m.end != nil {
				m.end()
			}
			server.Stop()
		})
		if i > 0 {
			m.join(ctx, t)
		}
		log, err := raftlog.Create(m.log(), m.me)
		if err == nil {
			err = m.run(log, nil, i == 0)
		}
		if err != nil {
			t.Fatal(err)
		}
		s.managers = append(s.managers, m)
		if i == 0 {
			s.snapshotOften(ctx, t)
		}
	}
	return s
}

// join retries until a leader accepts the manager.
func (m *manager) join(ctx context.Context, t *testing.T) {
	for {
		leader := m.swarm.leader(ctx)
		for _, other := range m.swarm.managers {
			if other.now.Load() != leader {
				continue
			}
			conn, err := m.network.dialer(m.name)(ctx, other.name)
			if err != nil {
				t.Fatal(err)
			}
			resp, err := swarmv1.NewRaftMembershipClient(conn).Join(ctx, &swarmv1.JoinRequest{Addr: m.name})
			conn.Close()
			if err == nil {
				m.me.RaftId, m.members = resp.GetRaftId(), resp.GetMembers()
				return
			}
			t.Logf("%s joins once more: %v", m.name, err)
		}
		if ctx.Err() != nil {
			t.Fatalf("%s cannot join", m.name)
		}
	}
}

func (s *swarm) snapshotOften(ctx context.Context, t *testing.T) {
	err := s.leader(ctx).store.Update(ctx, func(tx *store.Tx) error {
		return tx.Create(&swarmv1.Cluster{Id: "cluster", Spec: &swarmv1.ClusterSpec{
			Annotations: &swarmv1.Annotations{Name: "default"},
			Raft:        &swarmv1.RaftConfig{SnapshotInterval: 50, LogEntriesForSlowFollowers: 20},
		}})
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestManagers_areLinearizableDespitePowerCuts(t *testing.T) {
	seed, cuts := cmp.Or(*seedFlag, longtest.Seed()), cmp.Or(*cutsFlag, 40)
	if longtest.Enabled() {
		cuts = cmp.Or(*cutsFlag, 200)
	}
	t.Logf("to repeat: go test ./test/crash -seed %d -cuts %d", seed, cuts)
	s := newSwarm(t, seed)

	// Faults end before the clients do, so that recovery is tested too.
	trouble, calm := context.WithCancel(t.Context())
	defer calm()
	writing, stop := context.WithCancel(t.Context())
	defer stop()
	var living, working sync.WaitGroup
	for _, m := range s.managers {
		living.Go(func() { m.live(trouble, t) })
	}
	c := &clients{swarm: s, begin: time.Now()}
	for id := range 8 {
		working.Go(func() { c.work(writing, id, rand.New(rand.NewPCG(seed, uint64(100+id)))) })
	}
	s.waitForCuts(t, int64(cuts))
	t.Logf("%d power cuts in %v", s.cuts.Load(), time.Since(c.begin))
	calm()
	living.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	c.append(ctx, 100, request{list: "last", word: "word "})
	stop()
	working.Wait()

	var views []*store.View
	for _, m := range s.managers {
		if err := m.now.Load().node.Barrier(ctx); err != nil {
			t.Fatalf("%s does not recover: %v", m.name, err)
		}
		views = append(views, m.now.Load().store.View())
		if views[0].Hash() != views[len(views)-1].Hash() {
			t.Errorf("%s has a different store than %s", m.name, s.managers[0].name)
		}
	}
	c.check(t, views[0])
}

func (s *swarm) waitForCuts(t *testing.T, enough int64) {
	limit := time.After(5 * waitTimeout)
	for {
		s.mu.Lock()
		next := s.next
		s.mu.Unlock()
		if s.cuts.Load() >= enough || t.Failed() {
			return
		}
		select {
		case <-next:
		case <-limit:
			t.Fatal("timeout: the managers make no progress")
		}
	}
}
