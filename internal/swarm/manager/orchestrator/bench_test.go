package orchestrator

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// processorTime returns the processor time that this process has used so far.
func processorTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// A forced update of all tasks at once, including the store, the scheduler and the nodes.
func BenchmarkRun_updatesAllAtOnce(b *testing.B) {
	for _, n := range []int{1000, 5000, 20_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			s := storetest.New(b)
			nodes := &agents{store: s, nodes: []string{"a", "b", "c"}}
			create(b, s, readyNode("a"), readyNode("b"), readyNode("c"))
			spec := updating(uint64(n), &swarmv1.UpdateConfig{Monitor: seconds(0)})
			create(b, s, service("web", spec))
			defer nodes.run(b)()
			runLeader(b, s)
			eventually(b, s, func(v *store.View) bool { return runningTasks(v, n) })
			began := processorTime(b)
			b.ResetTimer()
			for range b.N {
				updateSpec(b, s, "web", func(spec *swarmv1.ServiceSpec) { spec.Task.ForceUpdate++ })
				eventually(b, s, func(v *store.View) bool {
					return v.Services.Get("web").GetUpdateStatus().GetState() == swarmv1.UpdateStatus_COMPLETED
				})
			}
			b.ReportMetric(float64((processorTime(b)-began).Milliseconds())/float64(b.N), "cpu-ms/op")
		})
	}
}

func runningTasks(v *store.View, n int) bool {
	if v.Tasks.Len() < n {
		return false
	}
	for t := range v.Tasks.All() {
		if tasks.Running(t) && t.GetDesiredState() == stateRunning {
			n--
		}
	}
	return n == 0
}

// One plan for a service whose tasks are all running.
func BenchmarkReconcile_overManyTasks(b *testing.B) {
	const n = 100_000
	s := storetest.New(b)
	create(b, s, readyNode("a"), service("web", replicated(n)))
	o := New(Config{Store: s})
	a := newWorkqueue(s.View(), time.Now())
	for s.View().Tasks.Len() < n {
		if err := o.reconcileServices(b.Context(), a, []string{"web"}); err != nil {
			b.Fatal(err)
		}
	}
	if got := s.View().Tasks.Len(); got != n {
		b.Fatalf("%d tasks", got)
	}
	planNow(o, a, "web", time.Now())
	began := processorTime(b)
	b.ResetTimer()
	for range b.N {
		if p := planNow(o, a, "web", time.Now()); len(p.Changes) > 0 {
			b.Fatal("got a plan with steps, want none")
		}
	}
	b.ReportMetric(float64((processorTime(b)-began).Microseconds())/float64(b.N)/1000, "cpu-ms/op")
}

// From the creation of a service with very many tasks to the last task in the store.
func BenchmarkRun_createsTasks(b *testing.B) {
	const n = 100_000
	began := processorTime(b)
	for range b.N {
		s := storetest.New(b)
		create(b, s, readyNode("a"), service("web", replicated(n)))
		stop := runLeader(b, s)
		eventually(b, s, func(v *store.View) bool { return v.Tasks.Len() == n })
		stop()
	}
	b.ReportMetric(float64((processorTime(b)-began).Milliseconds())/float64(b.N), "cpu-ms/op")
}
