//go:build linux

package stores_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/skep/skep/internal/standalone/discovery"
	"github.com/skep/skep/internal/standalone/kvstore/storetest"
	"github.com/skep/skep/internal/testing/longtest"
)

const (
	loadBeat = 3 * time.Second
	loadTTL  = 15 * time.Second
	// loadMemory is the maximum memory of one engine in this process, including both sides of the
	// relay and its share of the manager's lists.
	loadMemory = 2 << 20
)

// Not parallel, because the load would disturb tests that depend on time.

func TestEtcd_keepsHundredsOfEnginesDespiteFailures(t *testing.T) {
	longtest.Only(t)
	testLoad(t, storetest.StartEtcd(t), "etcd://")
}

func TestZookeeper_keepsHundredsOfEnginesDespiteFailures(t *testing.T) {
	testLoad(t, storetest.StartZooKeeper(t), "zk://")
}

// loadEngines is the number of engines in one store, each with its own connection. One in five
// repeatedly leaves and returns.
const loadEngines = 500

// testLoad suspends, disconnects and kills the store while hundreds of engines announce themselves.
// A manager's list must always contain the stable ones, must be correct in the end, and no
// connections may leak.
func testLoad(t *testing.T, store *storetest.Server, scheme string) {
	count := loadEngines
	way := storetest.StartRelay(t, store.Address)
	url := scheme + way.Address() + "/load"
	manager := watchEntries(t, url, discovery.Options{Heartbeat: 2 * loadBeat})

	ctx, cancel := context.WithCancel(context.Background())
	var engines sync.WaitGroup
	defer engines.Wait()
	defer cancel()
	settle := make(chan struct{}) // closed when all engines stay for good
	var all, stay discovery.Entries
	before := heap()
	for i := range count {
		address := discovery.Entry(fmt.Sprintf("10.0.%d.%d:2375", i/250, i%250))
		all = append(all, address)
		if i%5 != 0 {
			stay = append(stay, address)
		}
		b := open(t, url, discovery.Options{Heartbeat: loadBeat, TTL: loadTTL})
		engines.Go(func() { runEngine(ctx, b, string(address), i%5 == 0, settle) })
	}
	now := awaitAll(t, manager, nil, all, nil)
	t.Logf("%d engines are there, and %d connections", count, way.Open()/2)

	for _, failure := range []struct {
		name       string
		harm, mend func()
		lasts      time.Duration
	}{
		{"the store hangs", func() { store.Pause(t) }, func() { store.Resume(t) }, 3 * time.Second},
		{"the connection is rejected", way.Reject, way.Repair, 2 * time.Second},
		{"the store is killed", store.Kill, func() { store.Start(t) }, time.Second},
	} {
		t.Log(failure.name)
		failure.harm()
		now = watchFor(t, manager, now, stay, failure.lasts)
		failure.mend()
		now = watchFor(t, manager, now, stay, loadBeat)
	}

	close(settle)
	now = awaitAll(t, manager, now, all, stay)
	if grown := heap() - before; grown > count*loadMemory {
		t.Errorf("%d engines take %d MiB of memory", count, grown>>20)
	} else {
		t.Logf("%d engines take %d MiB of memory", count, grown>>20)
	}
	// One per engine and two for the manager, counted on both sides of the relay. A reconnecting
	// client may briefly have two.
	atMost(t, way, 2*(count+2), "while all announce themselves")
	cancel()
	engines.Wait()
	atMost(t, way, 2*2, "after all have left")
	awaitAll(t, manager, now, nil, nil)
}

// runEngine announces an engine; a restless one repeatedly leaves until settle is closed.
func runEngine(ctx context.Context, b discovery.Backend, address string, restless bool, settle <-chan struct{}) {
	leave := func() {
		for tries := 0; tries < 20; tries++ {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
			err := b.Deregister(ctx, address)
			cancel()
			if err == nil {
				return
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
	defer leave()
	for ctx.Err() == nil {
		err := b.Register(ctx, address)
		rest := loadBeat - rand.N(loadBeat/4)
		if err != nil {
			rest /= 3
		}
		select {
		case <-ctx.Done():
		case <-time.After(rest):
			select {
			case <-settle:
			default:
				if restless && rand.N(2) == 0 {
					leave()
				}
			}
		}
	}
}

// watchFor reads the manager's updates for a while and returns the latest list.
func watchFor(t *testing.T, manager entries, now, stay discovery.Entries, d time.Duration) discovery.Entries {
	t.Helper()
	for over := time.After(d); ; {
		select {
		case u := <-manager.updates:
			now = checkList(t, u, now, stay)
		case <-over:
			return now
		}
	}
}

// awaitAll reads the manager's updates until the list is complete.
func awaitAll(t *testing.T, manager entries, now, all, stay discovery.Entries) discovery.Entries {
	t.Helper()
	for over := time.After(2 * time.Minute); missing(now, all) > 0 || missing(all, now) > 0; {
		select {
		case u := <-manager.updates:
			now = checkList(t, u, now, stay)
		case <-over:
			t.Fatalf("after two minutes %d engines are not listed and %d are too many", missing(now, all), missing(all, now))
		}
	}
	return now
}

// checkList returns the list after an update, which must contain all stable engines.
func checkList(t *testing.T, u discovery.Update, now, stay discovery.Entries) discovery.Entries {
	t.Helper()
	if u.Err != nil {
		return now
	}
	if n := missing(u.Entries, stay); n > 0 {
		t.Errorf("%d of %d engines that never left are not listed", n, len(stay))
	}
	return u.Entries
}

// missing returns how many elements of want are not in got.
func missing(got, want discovery.Entries) int {
	_, gone := got.Diff(want)
	return len(gone)
}

// heap returns the size of the live heap.
func heap() int {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

func atMost(t *testing.T, way *storetest.Relay, conns int, when string) {
	t.Helper()
	for until := time.Now().Add(20 * time.Second); way.Open() > conns; time.Sleep(100 * time.Millisecond) {
		if time.Now().After(until) {
			t.Errorf("%d connections %s, want %d at most", way.Open(), when, conns)
			return
		}
	}
}
