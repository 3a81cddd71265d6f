package networkdb

import (
	"fmt"
	"runtime"
	"testing"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// benchState returns a network of services with ten tasks each, on 100 nodes.
func benchState(services int) *networkState {
	b := stateWith(overlay("red"))
	for i := range 100 {
		change(b, node(fmt.Sprint("n", i), "red"))
	}
	for i := range services {
		s := service(fmt.Sprintf("service-%017d", i), "red")
		change(b, s)
		for j := range 10 {
			change(b, benchTask(s.GetId(), i*10+j, swarmv1.TaskState_RUNNING))
		}
	}
	b.takeDirty()
	return b
}

func benchTask(service string, i int, state swarmv1.TaskState) *swarmv1.Task {
	t := task(fmt.Sprintf("task-%020d", i), fmt.Sprint("n", i%100), state, "red")
	t.ServiceId = service
	return t
}

// One of 10,000 tasks in a network changes, and its 100 nodes get the update.
func BenchmarkNetworkState_changeOfOneTask(b *testing.B) {
	board := benchState(1000)
	told := map[string]map[string]uint64{}
	for i := range 100 {
		id := fmt.Sprint("n", i)
		told[id] = map[string]uint64{}
		board.diff(id, told[id], true)
	}
	states := []swarmv1.TaskState{swarmv1.TaskState_STARTING, swarmv1.TaskState_RUNNING}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		change(board, benchTask("service-00000000000000000", 7, states[i%2]))
		dirty := board.takeDirty()
		for id := range dirty {
			updates, left := board.diff(id, told[id], true)
			for m := range new(packer).pack(updates, left, maxMessage) {
				if _, err := proto.Marshal(m); err != nil || len(m.GetNetworks()) != 1 {
					b.Fatal(err, m)
				}
			}
		}
	}
}

// A new node gets 1,000 services with ten tasks each.
func BenchmarkNetworkState_newNode(b *testing.B) {
	board := benchState(1000)
	b.ReportAllocs()
	size, parts := 0, 0
	for b.Loop() {
		size, parts = 0, 0
		updates, left := board.diff("n1", map[string]uint64{}, true)
		for m := range new(packer).pack(updates, left, maxMessage) {
			encoded, err := proto.Marshal(m)
			must(b, err)
			size, parts = size+len(encoded), parts+1
		}
	}
	b.ReportMetric(float64(size), "bytes")
	b.ReportMetric(float64(parts), "messages")
}

// A manager starts and reads 10,000 tasks.
func BenchmarkNetworkState_start(b *testing.B) {
	for b.Loop() {
		benchState(1000)
	}
}

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// 5,000 tasks start in 100 networks, each the only one of its node in its network. The store's objects are not counted.
func BenchmarkNetworkState_memory(b *testing.B) {
	const nodes, networks, tasks = 100, 100, 5000
	id := func(kind string, i int) string { return fmt.Sprintf("%s%024d", kind, i) }
	var objects []store.Object
	for i := range networks {
		objects = append(objects, overlay(id("o", i)))
	}
	for i := range nodes {
		objects = append(objects, node(id("n", i)))
	}
	for _, state := range []swarmv1.TaskState{swarmv1.TaskState_STARTING, swarmv1.TaskState_RUNNING} {
		for i := range tasks {
			t := task(id("t", i), id("n", i%nodes), state, id("o", i*networks/tasks))
			t.ServiceId = id("s", i*networks/tasks)
			objects = append(objects, t)
		}
	}
	for b.Loop() {
		before := liveHeap()
		state := stateWith()
		for _, o := range objects {
			change(state, o)
		}
		b.ReportMetric(float64(liveHeap()-before)/tasks, "B-live/task")
		runtime.KeepAlive(state)
	}
}
