package dispatcher_test

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/dispatcher"
	"github.com/skep/skep/internal/swarm/manager/store"
)

const (
	benchNodes = 1000
	benchTasks = 50 // of each node
)

// counting is a stream that encodes messages as gRPC does, and counts the tasks in them.
type counting struct {
	stream[swarmv1.AssignmentsMessage]
	tasks *sync.WaitGroup
}

func (c *counting) Send(m *swarmv1.AssignmentsMessage) error {
	if _, err := proto.Marshal(m); err != nil {
		return err
	}
	for _, change := range m.GetChanges() {
		if change.GetAssignment().GetTask() != nil {
			c.tasks.Done()
		}
	}
	return nil
}

// BenchmarkTasks assigns 50,000 tasks of one service to 1,000 nodes, which report five states of
// each, one at a time. The store has no disk.
func BenchmarkTasks(b *testing.B) {
	spec := task("", "", assigned, "s").Spec
	for b.Loop() {
		b.StopTimer()
		s := store.New()
		s.Lead(&disk{}, 0)
		update := func(f func(tx *store.Tx) error) {
			if err := s.Update(context.Background(), f); err != nil {
				b.Fatal(err)
			}
		}
		update(func(tx *store.Tx) error {
			for i := range benchNodes {
				if err := tx.Create(&swarmv1.Node{Id: fmt.Sprint("n", i)}); err != nil {
					return err
				}
			}
			return tx.Create(&swarmv1.Cluster{Id: "c", Spec: longHeartbeatPeriod, RootCa: &swarmv1.RootCA{CaCert: []byte("root")}})
		})
		ctx, cancel := context.WithCancel(context.Background())
		d := dispatcher.New(dispatcher.Config{Store: s, Members: members})
		var running, nodes, tasks sync.WaitGroup
		running.Go(func() { _ = d.Run(ctx) })
		sessions := make([]string, benchNodes)
		for i := range sessions {
			node := session(d, fmt.Sprint("n", i), "")
			sessions[i] = (<-node.sent).GetSessionId()
			running.Go(func() {
				c := &counting{tasks: &tasks}
				c.ctx = as(fmt.Sprint("n", i))
				_ = d.Assignments(&swarmv1.AssignmentsRequest{SessionId: sessions[i]}, c)
			})
		}
		tasks.Add(benchNodes * benchTasks)
		var before, after runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&before)
		b.StartTimer()

		for part := range benchTasks {
			update(func(tx *store.Tx) error {
				for i := range benchNodes {
					t := task(fmt.Sprintf("%d-%d", i, part), fmt.Sprint("n", i), assigned)
					t.Spec = spec
					if err := tx.Create(t); err != nil {
						return err
					}
				}
				return nil
			})
		}
		tasks.Wait()
		for i, id := range sessions {
			nodes.Go(func() {
				for _, state := range []swarmv1.TaskState{256, 320, 384, 448, 512} {
					for part := range benchTasks {
						update := &swarmv1.UpdateTaskStatusRequest_TaskStatusUpdate{TaskId: fmt.Sprintf("%d-%d", i, part), Status: &swarmv1.TaskStatus{State: state}}
						_, err := d.UpdateTaskStatus(as(fmt.Sprint("n", i)), &swarmv1.UpdateTaskStatusRequest{
							SessionId: id, Updates: []*swarmv1.UpdateTaskStatusRequest_TaskStatusUpdate{update},
						})
						if err != nil {
							b.Error(err)
							return
						}
					}
				}
			})
		}
		nodes.Wait()
		view, watch := s.Watch()
		for count(view, 512) < benchNodes*benchTasks {
			_, _ = watch.Next(context.Background())
			view = s.View()
		}

		b.StopTimer()
		runtime.GC()
		runtime.ReadMemStats(&after)
		b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/benchNodes/benchTasks, "B-live/task")
		b.ReportMetric(float64(after.Mallocs-before.Mallocs)/benchNodes/benchTasks, "allocs/task")
		cancel()
		running.Wait()
		b.StartTimer()
	}
}

func count(v *store.View, state swarmv1.TaskState) (n int) {
	for t := range v.Tasks.All() {
		if t.GetStatus().GetState() == state {
			n++
		}
	}
	return n
}
