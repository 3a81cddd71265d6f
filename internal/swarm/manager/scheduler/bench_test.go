package scheduler_test

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Measures everything that a leader does from storing the first task until the last one is
// committed with its node: transactions, events, decisions, transactions.
func BenchmarkSchedule(b *testing.B) {
	for _, c := range []struct{ nodes, tasks, services int }{
		{1_000, 10_000, 1}, {1_000, 100_000, 1}, {1_000, 100_000, 1_000}, {100_000, 1_000, 1}, {100_000, 1_000, 1_000},
	} {
		for _, spec := range []struct {
			name string
			*swarmv1.TaskSpec
		}{{"plain", &swarmv1.TaskSpec{}}, {"constraints and preferences", constrainedSpec()}} {
			b.Run(fmt.Sprintf("%d nodes/%d tasks/%d services/%s", c.nodes, c.tasks, c.services, spec.name), func(b *testing.B) {
				measure(b, c.tasks, func() func() {
					s := storetest.New(b)
					fill(b, s, nodes(c.nodes)...)
					all := services(c.services, c.tasks, spec.TaskSpec)
					stop := run(b, s)
					// The scheduler is running when this task has a node.
					await(b, s, 1, func() { fill(b, s, services(1, 1, &swarmv1.TaskSpec{})...) })
					return func() {
						await(b, s, c.tasks, func() { fill(b, s, all...) })
						b.StopTimer()
						stop()
					}
				})
			})
		}
	}
}

// A new leader finds all objects in the store and has to build its state from them.
func BenchmarkStart(b *testing.B) {
	for _, c := range []struct{ nodes, tasks int }{{1_000, 100_000}, {100_000, 1_000}} {
		b.Run(fmt.Sprintf("%d nodes/%d tasks", c.nodes, c.tasks), func(b *testing.B) {
			measure(b, c.tasks, func() func() {
				s := storetest.New(b)
				fill(b, s, nodes(c.nodes)...)
				fill(b, s, services(1, c.tasks, &swarmv1.TaskSpec{})...)
				return func() {
					stop := func() {}
					await(b, s, c.tasks, func() { stop = run(b, s) })
					b.StopTimer()
					stop()
				}
			})
		})
	}
}

func constrainedSpec() *swarmv1.TaskSpec {
	return &swarmv1.TaskSpec{Placement: &swarmv1.Placement{
		Constraints: []string{"node.labels.disk==ssd", "node.role==worker"},
		Preferences: []*swarmv1.PlacementPreference{{Preference: &swarmv1.PlacementPreference_Spread{
			Spread: &swarmv1.SpreadOver{SpreadDescriptor: "node.labels.zone"},
		}}},
	}}
}

// measure also reports processor time, which is more reliable than elapsed time on a busy machine.
// prepare is not measured; the function that it returns is, until it calls StopTimer.
func measure(b *testing.B, count int, prepare func() func()) {
	var processor time.Duration
	var allocations uint64
	for range b.N {
		b.StopTimer()
		pass := prepare()
		runtime.GC()
		before := usage(b)
		b.StartTimer()
		pass()
		after := usage(b)
		processor += after.processor - before.processor
		allocations += after.allocations - before.allocations
	}
	b.ReportMetric(processor.Seconds()/float64(b.N), "cpu-s/op")
	b.ReportMetric(float64(allocations)/float64(b.N*count), "allocs/task")
}

type used struct {
	processor   time.Duration
	allocations uint64
}

func usage(b *testing.B) used {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return used{time.Duration(u.Utime.Nano() + u.Stime.Nano()), m.Mallocs}
}

func nodes(count int) (all []store.Object) {
	for i := range count {
		all = append(all, &swarmv1.Node{
			Id: fmt.Sprintf("node%06d", i), Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY},
			Spec: &swarmv1.NodeSpec{Annotations: &swarmv1.Annotations{Labels: map[string]string{
				"disk": []string{"ssd", "ssd", "hdd"}[i%3], "zone": fmt.Sprint(i % 7),
			}}},
			Description: &swarmv1.NodeDescription{
				Hostname: fmt.Sprint("host", i), Platform: &swarmv1.Platform{Os: "linux", Architecture: "x86_64"},
				Resources: &swarmv1.Resources{NanoCpus: 64e9, MemoryBytes: 256 << 30},
			},
		})
	}
	return all
}

// services returns count services with replicas tasks in all.
func services(count, replicas int, spec *swarmv1.TaskSpec) (all []store.Object) {
	for i := range count {
		s := &swarmv1.Service{
			Id: randomid.New(), SpecVersion: &swarmv1.Version{Index: 7},
			Spec: &swarmv1.ServiceSpec{Annotations: &swarmv1.Annotations{Name: fmt.Sprint("web", replicas, "-", i)}, Task: spec},
		}
		all = append(all, s)
		for slot := range replicas / count {
			all = append(all, tasks.New(nil, s, uint64(slot+1), "", time.Now()))
		}
	}
	return all
}

func fill(t testing.TB, s *store.Store, all ...store.Object) {
	t.Helper()
	for len(all) > 0 {
		err := s.Update(t.Context(), func(tx *store.Tx) error {
			for ; len(all) > 0 && tx.Size() < store.MaxTransaction/2; all = all[1:] {
				if err := tx.Create(all[0]); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func run(t testing.TB, s *store.Store) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := scheduler.New(scheduler.Config{Store: s}).Run(ctx); err != nil {
			t.Error(err)
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// await calls do, and returns when count tasks have been assigned to nodes since then.
func await(b *testing.B, s *store.Store, count int, do func()) {
	_, watch := s.Watch(store.KindTask)
	var counting sync.WaitGroup
	counting.Go(func() {
		for count > 0 {
			commit, err := watch.Next(b.Context())
			if err != nil {
				b.Error(err)
				return
			}
			for _, e := range commit.Events {
				if t, ok := e.Object.(*swarmv1.Task); ok && t.GetStatus().GetState() == swarmv1.TaskState_ASSIGNED {
					count--
				}
			}
		}
	})
	do()
	counting.Wait()
}
