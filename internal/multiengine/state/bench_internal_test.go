package state

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/labelset"
	"github.com/skep/skep/internal/multiengine/placement"
)

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// A swarm's manager indexes the containers of 5,000 tasks, and makes workloads of them.
func BenchmarkTaskIndex(b *testing.B) {
	e := idleEngine(b, "node-0123456789abcdefghij:2375")
	containers := make([]*engine.Container, 5000)
	for i := range containers {
		id := fmt.Sprintf("%-25d", i)
		name := fmt.Sprintf("web.%d.%s", i, id)
		containers[i] = &engine.Container{
			ID: fmt.Sprintf("%064x", uint32(i)*2654435761), Names: []string{name},
			Host:   new(engine.HostConfig),
			Labels: labelset.Of(map[string]string{labelTask: "", labelTaskID: id, labelTaskName: name}),
		}
	}
	for b.Loop() {
		before := liveHeap()
		c := &Cluster{index: newIndex(true)}
		workloads := make([]*placement.Workload, len(containers))
		for i, ec := range containers {
			c.index.put(c.newContainer(e, ec))
			workloads[i] = workloadOf(ec)
		}
		b.ReportMetric(float64(liveHeap()-before)/float64(len(containers)), "B-live/task")
		runtime.KeepAlive(c)
		runtime.KeepAlive(workloads)
	}
}
