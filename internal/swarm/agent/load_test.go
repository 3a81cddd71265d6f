package agent_test

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor/sim"
)

// All agents and their manager are in this process: the figures per task include both.
func BenchmarkAgents_runThousandsOfTasks(b *testing.B) {
	const nodes, tasks = 100, 50
	m := newFakeManager(b)
	engines := make([]*sim.Executor, nodes)
	for i := range engines {
		engines[i] = sim.New(sim.Timing{})
		m.runAgent(b, fmt.Sprint("n", i), "", engines[i])
	}
	each := func(f func(id string)) {
		for i := range engines {
			f(fmt.Sprint("n", i))
		}
	}
	each(func(id string) { m.waitFor(b, id, func(w *fakeNode) bool { return w.subscribed }) })
	for b.Loop() {
		memoryBefore, goroutines, reports, began := memory(), runtime.NumGoroutine(), m.reports, time.Now()
		each(func(id string) {
			m.change(id, func(w *fakeNode) {
				for i := range tasks {
					w.assign(newTask(fmt.Sprint(id, "-", i)))
				}
			})
		})
		each(func(id string) {
			m.waitFor(b, id, func(w *fakeNode) bool { return w.allIn(swarmv1.TaskState_RUNNING) })
		})
		b.ReportMetric(time.Since(began).Seconds(), "s-to-running")
		b.ReportMetric(float64(m.reports-reports)/nodes, "reports/node")
		b.ReportMetric(float64(memory()-memoryBefore)/nodes/tasks, "B/task")
		b.ReportMetric(float64(goroutines)/nodes, "goroutines/idle-node")
		b.ReportMetric(float64(runtime.NumGoroutine()-goroutines)/nodes/tasks, "goroutines/task")
		each(func(id string) {
			m.change(id, func(w *fakeNode) {
				for id := range w.tasks {
					w.remove(id)
				}
			})
		})
		for _, e := range engines {
			for len(e.Running()) > 0 {
				time.Sleep(time.Millisecond)
			}
		}
	}
}
