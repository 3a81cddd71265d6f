//go:build linux

package stores_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/skep/skep/internal/standalone/kvstore"
	"github.com/skep/skep/internal/standalone/kvstore/stores"
	"github.com/skep/skep/internal/standalone/kvstore/storetest"
)

func TestEtcd_clusterSurvivesOneFailureAndReportsTwo(t *testing.T) {
	t.Parallel()
	testCluster(t, storetest.StartEtcds(t, 3), "etcd", func(ctx context.Context, m *storetest.Server) bool {
		c, err := clientv3.New(clientv3.Config{Endpoints: []string{"http://" + m.Address}, Logger: zap.NewNop()})
		if err != nil {
			return false
		}
		defer c.Close()
		status, err := c.Status(ctx, "http://"+m.Address)
		return err == nil && status.Leader == status.Header.MemberId
	})
}

func TestZookeeper_ensembleSurvivesOneFailureAndReportsTwo(t *testing.T) {
	t.Parallel()
	testCluster(t, storetest.StartZooKeepers(t, 3), "zk", func(ctx context.Context, m *storetest.Server) bool {
		return storetest.Exchange(ctx, m.Address, "srvr", "Mode: leader") == nil
	})
}

// clusterTTL is the TTL of announcements and locks in clusters, which may need a second or two to
// elect a leader on a busy machine.
const clusterTTL = 8 * time.Second

// testCluster kills the leader, and then one of the two remaining members.
func testCluster(t *testing.T, members []*storetest.Server, scheme string, leads func(context.Context, *storetest.Server) bool) {
	ctx, cancel := context.WithTimeout(context.Background(), 4*time.Minute)
	defer cancel()
	var addresses []string
	for _, m := range members {
		addresses = append(addresses, m.Address)
	}
	rest := strings.Join(addresses, ",") + "/root/of/ours"
	connect := func() kvstore.Store {
		store, prefix, err := stores.Open(scheme, rest, nil, nil)
		if err != nil || prefix != "root/of/ours" {
			t.Fatal(prefix, err)
		}
		t.Cleanup(func() { _ = store.Close() })
		return store
	}
	engine, manager := connect(), connect()
	nodes := func(names ...string) (all []kvstore.Pair) {
		for _, name := range names {
			all = append(all, kvstore.Pair{Key: "root/of/ours/nodes/" + name, Value: name})
		}
		return all
	}
	snapshots := watchPairs(ctx, t, manager, "root/of/ours/nodes")
	announceRepeatedly(ctx, t, engine, nodes("a:1")[0])
	awaitPairs(t, snapshots, nodes("a:1"), nil)
	lock := retryLock(ctx, t, manager)

	t.Log("the leader is killed")
	i := slices.IndexFunc(members, func(m *storetest.Server) bool { return leads(ctx, m) })
	if i < 0 {
		t.Fatal("no member is the leader")
	}
	down := []*storetest.Server{members[i]}
	members = slices.Delete(members, i, i+1)
	down[0].Kill()
	announceRepeatedly(ctx, t, engine, nodes("b:1")[0])
	awaitPairs(t, snapshots, nodes("a:1", "b:1"), func(s kvstore.Snapshot) {
		if s.Err == nil && !slices.Contains(s.Pairs, nodes("a:1")[0]) {
			t.Errorf("after one failure of three, the list is %v", s.Pairs)
		}
	})
	select {
	case <-lock.Lost():
		t.Error("after one failure of three, the lock is lost")
	default:
	}

	t.Log("another is killed")
	began := time.Now()
	down = append(down, members[0])
	down[1].Kill()
	select {
	case <-lock.Lost():
		t.Logf("the lock counted as lost %v later", time.Since(began).Round(time.Millisecond))
	case <-time.After(clusterTTL + 3*time.Second):
		t.Error("without a quorum, the lock is not lost within its TTL")
	}
	if _, err := manager.List(ctx, "root/of/ours/nodes"); err == nil {
		t.Error("List succeeded without a quorum")
	}
	awaitSnapshot(t, snapshots, "an error", func(s kvstore.Snapshot) bool { return s.Err != nil })
	_ = lock.Release(ctx) // fails, because there is no quorum

	t.Log("both are back")
	storetest.StartAll(t, down)
	announceRepeatedly(ctx, t, engine, nodes("c:1")[0])
	awaitPairs(t, snapshots, nodes("a:1", "b:1", "c:1"), nil)
	lock = retryLock(ctx, t, manager)
	if err := lock.Release(ctx); err != nil {
		t.Error(err)
	}
}

// announceRepeatedly announces a pair repeatedly until the test ends.
func announceRepeatedly(ctx context.Context, t *testing.T, store kvstore.Store, p kvstore.Pair) {
	ctx, cancel := context.WithCancel(ctx)
	var beating sync.WaitGroup
	beating.Go(func() {
		for ctx.Err() == nil {
			_ = store.Announce(ctx, p, clusterTTL)
			pause(ctx, 500*time.Millisecond)
		}
	})
	t.Cleanup(func() {
		cancel()
		beating.Wait()
	})
}

// retryLock takes the lock, and retries after failures.
func retryLock(ctx context.Context, t *testing.T, store kvstore.Store) kvstore.Lock {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		l, err := store.Lock(ctx, kvstore.Pair{Key: "root/of/ours/leader", Value: "me"}, clusterTTL)
		if err == nil {
			return l
		}
		if ctx.Err() != nil {
			t.Fatal(err)
		}
		pause(ctx, 200*time.Millisecond)
	}
}

// watchPairs starts a watch that ends with the test, before its store is closed.
func watchPairs(ctx context.Context, t *testing.T, store kvstore.Store, prefix string) <-chan kvstore.Snapshot {
	ctx, stop := context.WithCancel(ctx)
	snapshots := store.Watch(ctx, prefix, time.Second)
	t.Cleanup(func() {
		stop()
		for range snapshots {
			// Until it is closed.
		}
	})
	return snapshots
}

// awaitPairs reads snapshots until one has the wanted pairs. It calls see for each one, unless see
// is nil.
func awaitPairs(t *testing.T, snapshots <-chan kvstore.Snapshot, want []kvstore.Pair, see func(kvstore.Snapshot)) {
	t.Helper()
	awaitSnapshot(t, snapshots, want, func(s kvstore.Snapshot) bool {
		if see != nil {
			see(s)
		}
		return s.Err == nil && slices.Equal(s.Pairs, want)
	})
}

func awaitSnapshot(t *testing.T, snapshots <-chan kvstore.Snapshot, want any, wanted func(kvstore.Snapshot) bool) {
	t.Helper()
	timeout := time.After(time.Minute)
	var last kvstore.Snapshot
	for {
		select {
		case s, open := <-snapshots:
			switch {
			case !open:
				t.Fatal("the channel was closed")
			case wanted(s):
				return
			}
			last = s
		case <-timeout:
			t.Fatalf("waited for %v, the last snapshot was %v, %v", want, last.Pairs, last.Err)
		}
	}
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
