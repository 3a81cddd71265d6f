package store_test

import (
	"fmt"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

// Named and sized like the benchmarks of SwarmKit's store, for comparison.

const benchNodes = 10_000

func benchNode(id string, i int) *swarmv1.Node {
	return &swarmv1.Node{
		Id: id,
		Spec: &swarmv1.NodeSpec{
			Annotations: &swarmv1.Annotations{Labels: map[string]string{"number": fmt.Sprint(i)}},
			Membership:  swarmv1.NodeSpec_ACCEPTED, // the value of nearly all nodes
		},
		Description: &swarmv1.NodeDescription{Hostname: fmt.Sprintf("name%d", i)},
	}
}

// measure starts the timer, and also measures processor time, which is more reliable on a busy
// machine.
func measure(b *testing.B) func() {
	b.ReportAllocs()
	before := processorTime(b)
	b.ResetTimer()
	return func() {
		b.StopTimer()
		b.ReportMetric(float64(processorTime(b)-before)/float64(b.N), "cpu-ns/op")
	}
}

func processorTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func benchStore(b *testing.B, count int) (*store.Store, []string) {
	b.Helper()
	s := storetest.New(b)
	ids := make([]string, count)
	for i := range ids {
		ids[i] = randomid.New()
	}
	for from := 0; from < count; from += 1000 {
		update(b, s, func(tx *store.Tx) error {
			for i := from; i < min(from+1000, count); i++ {
				if err := tx.Create(benchNode(ids[i], i)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return s, ids
}

// in makes b.N changes in transactions of 1,000, which fit into one log entry.
func in(b *testing.B, s *store.Store, change func(tx *store.Tx, i int) error) {
	b.Helper()
	for from := 0; from < b.N; from += 1000 {
		update(b, s, func(tx *store.Tx) error {
			for i := from; i < min(from+1000, b.N); i++ {
				if err := change(tx, i); err != nil {
					return err
				}
			}
			return nil
		})
	}
}

func touch(tx *store.Tx, id string) error {
	n := store.Copy(tx.Nodes.Get(id))
	n.Status = &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY}
	return tx.Update(n)
}

func BenchmarkCreateNode(b *testing.B) {
	s, _ := benchStore(b, 0)
	nodes := make([]*swarmv1.Node, b.N)
	for i := range nodes {
		nodes[i] = benchNode(randomid.New(), i)
	}
	defer measure(b)()
	in(b, s, func(tx *store.Tx, i int) error { return tx.Create(nodes[i]) })
}

func BenchmarkUpdateNode(b *testing.B) {
	s, ids := benchStore(b, benchNodes)
	defer measure(b)()
	in(b, s, func(tx *store.Tx, i int) error { return touch(tx, ids[i%benchNodes]) })
}

func BenchmarkUpdateNodeTransaction(b *testing.B) {
	s, ids := benchStore(b, benchNodes)
	defer measure(b)()
	for i := range b.N {
		update(b, s, func(tx *store.Tx) error { return touch(tx, ids[i%benchNodes]) })
	}
}

func BenchmarkDeleteNodeTransaction(b *testing.B) {
	s, ids := benchStore(b, b.N)
	defer measure(b)()
	for i := range b.N {
		update(b, s, func(tx *store.Tx) error { return tx.Delete(&swarmv1.Node{Id: ids[i]}) })
	}
}

func BenchmarkGetNode(b *testing.B) {
	s, ids := benchStore(b, benchNodes)
	defer measure(b)()
	for i := range b.N {
		if s.View().Nodes.Get(ids[i%benchNodes]) == nil {
			b.Fatal("lost")
		}
	}
}

func BenchmarkFindNodeByName(b *testing.B) {
	s, _ := benchStore(b, benchNodes)
	names := make([]string, benchNodes)
	for i := range names {
		names[i] = fmt.Sprintf("name%d", i)
	}
	defer measure(b)()
	for i := range b.N {
		found := 0
		for range s.View().Nodes.ByHostname(names[i%benchNodes]) {
			found++
		}
		if found != 1 {
			b.Fatal("found", found)
		}
	}
}

func BenchmarkFindAllNodes(b *testing.B) {
	s, _ := benchStore(b, benchNodes)
	defer measure(b)()
	for range b.N {
		found := 0
		for range s.View().Nodes.All() {
			found++
		}
		if found != benchNodes {
			b.Fatal("found", found)
		}
	}
}

// Five goroutines update and five read, b.N times each.
func BenchmarkNodeConcurrency(b *testing.B) {
	s, ids := benchStore(b, benchNodes)
	defer measure(b)()
	var all sync.WaitGroup
	for c := range 5 {
		all.Go(func() {
			for i := range b.N {
				if err := s.Update(b.Context(), func(tx *store.Tx) error { return touch(tx, ids[(i+c)%benchNodes]) }); err != nil {
					b.Error(err)
				}
			}
		})
		all.Go(func() {
			for i := range b.N {
				s.View().Nodes.Get(ids[i%benchNodes])
			}
		})
	}
	all.Wait()
}

// slowDisk commits everything proposed during the last write at once, and takes a millisecond for
// each write.
type slowDisk struct{ calls chan func(uint64, error) }

func (d slowDisk) Propose(_ *swarmv1.InternalRaftRequest, done func(uint64, error)) { d.calls <- done }

func (d slowDisk) run() {
	for done := range d.calls {
		ready := []func(uint64, error){done}
		for range len(d.calls) {
			ready = append(ready, <-d.calls)
		}
		time.Sleep(time.Millisecond)
		for _, done := range ready {
			done(1, nil)
		}
	}
}

// Measures b.N transactions of the given number of concurrent writers.
func BenchmarkGroupCommit(b *testing.B) {
	for _, writers := range []int{1, 64} {
		b.Run(fmt.Sprint(writers), func(b *testing.B) {
			s, ids := benchStore(b, benchNodes)
			disk := slowDisk{make(chan func(uint64, error), 100)}
			var all, ended sync.WaitGroup
			ended.Go(disk.run)
			s.Lead(disk, 0)
			defer measure(b)()
			for w := range writers {
				all.Go(func() {
					for i := w; i < b.N; i += writers {
						if err := s.Update(b.Context(), func(tx *store.Tx) error { return touch(tx, ids[i%benchNodes]) }); err != nil {
							b.Error(err)
						}
					}
				})
			}
			all.Wait()
			close(disk.calls)
			ended.Wait()
		})
	}
}

// Reports the memory per task for b.N tasks of one service, without the messages themselves. It
// includes the history that is kept for slow watches.
func BenchmarkMemory(b *testing.B) {
	tasks := make([]*swarmv1.Task, b.N)
	for i := range tasks {
		tasks[i] = &swarmv1.Task{Id: randomid.New(), ServiceId: "service", Slot: uint64(i), NodeId: fmt.Sprint("node", i%1000)}
	}
	s := storetest.New(b)
	before := heap()
	in(b, s, func(tx *store.Tx, i int) error { return tx.Create(tasks[i]) })
	b.ReportMetric(float64(heap()-before)/float64(b.N), "B/task")
	runtime.KeepAlive(s)
	runtime.KeepAlive(tasks)
}

func heap() uint64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}
