package raft

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// BenchmarkWrite measures transactions on disks that take a millisecond for a sync: the latency of
// one, and the throughput with several writers.
func BenchmarkWrite(b *testing.B) {
	for _, managers := range []int{1, 3} {
		s := newSwarm(b)
		s.tick = 100 * time.Millisecond
		for range managers {
			s.add().disk.sync = func() { time.Sleep(time.Millisecond) }
		}
		s.write("first")
		var ids atomic.Int64
		for _, writers := range []int{1, 64, 1024} {
			b.Run(fmt.Sprintf("managers=%d/writers=%d", managers, writers), func(b *testing.B) {
				leader := s.leader()
				var left atomic.Int64
				left.Store(int64(b.N))
				var all sync.WaitGroup
				for range writers {
					all.Go(func() {
						for left.Add(-1) >= 0 {
							id := fmt.Sprintf("%015d", ids.Add(1))
							err := leader.store.Update(b.Context(), func(tx *store.Tx) error {
								return tx.Create(&swarmv1.Task{Id: id, ServiceId: "service", Status: &swarmv1.TaskStatus{Message: "new"}})
							})
							if err != nil {
								b.Error(err)
								return
							}
						}
					})
				}
				all.Wait()
				b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "tx/s")
			})
		}
	}
}
