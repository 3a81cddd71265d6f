package agent_test

import (
	"fmt"
	"runtime"
	"syscall"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// Both ends of all sessions are in this process: a node costs the leader about half of the
// reported figures.
func BenchmarkAgents_withTheirOwnConnections(b *testing.B) {
	const nodes = 200
	s := newSwarm(b, "m1")
	s.write(func(tx *store.Tx) error {
		c := store.Copy(tx.Clusters.Get("c"))
		c.Spec = nil
		for i := range nodes {
			if err := tx.Create(&swarmv1.Node{Id: fmt.Sprintf("w%d", i)}); err != nil {
				return err
			}
		}
		return tx.Update(c)
	})
	s.elect(s.managers[0])
	for b.Loop() {
		before, began := memory(), time.Now()
		engines := make([]*testAgent, nodes)
		for i := range engines {
			engines[i] = s.join(fmt.Sprintf("w%d", i), s.managers[0])
		}
		for _, e := range engines {
			e.nextMessage(b)
		}
		b.ReportMetric(time.Since(began).Seconds(), "s-to-join")
		b.ReportMetric(float64(memory()-before)/nodes/1024, "KiB/node")
		b.ReportMetric(float64(runtime.NumGoroutine())/nodes, "goroutines/node")
		spent := cpu()
		time.Sleep(10 * time.Second)
		b.ReportMetric((cpu()-spent).Seconds()/10*100, "%CPU-idle")
		for _, e := range engines {
			e.stop()
		}
	}
}

func memory() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapInuse + m.StackInuse
}

func cpu() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
