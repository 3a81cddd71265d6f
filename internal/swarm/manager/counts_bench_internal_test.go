package manager

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

// BenchmarkCount counts 20,000 tasks of 500 services on 1,000 nodes: a scrape must not take longer
// than 50 ms, and half of that is for the text.
func BenchmarkCount(b *testing.B) {
	now := time.Now()
	for name, status := range map[string]func(i int) *swarmv1.TaskStatus{
		"healthy": func(int) *swarmv1.TaskStatus { return &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING} },
		"pending": func(int) *swarmv1.TaskStatus {
			return &swarmv1.TaskStatus{State: swarmv1.TaskState_PENDING, Err: "no suitable node (scheduling constraints not satisfied on 1000 nodes)"}
		},
		"failed": func(i int) *swarmv1.TaskStatus {
			return &swarmv1.TaskStatus{
				State: swarmv1.TaskState_FAILED, Timestamp: timestamppb.New(now),
				Err: fmt.Sprintf("starting container failed: failed to create task for container: failed to create shim task: OCI runtime create failed: runc create failed: unable to start container process: error during container init: exec: \"/app/%d\": stat: no such file or directory", i),
			}
		},
	} {
		b.Run(name, func(b *testing.B) {
			s := storetest.New(b)
			fill(b, s, 1000, 500, 40, status)
			b.ReportAllocs()
			for b.Loop() {
				count(s.View(), now)
			}
		})
	}
}

// fill creates nodes, and services with as many replicas each.
func fill(b *testing.B, s *store.Store, nodes, services, replicas int, status func(int) *swarmv1.TaskStatus) {
	b.Helper()
	for i := range nodes {
		create(b, s, testNode(fmt.Sprintf("node%d", i), swarmv1.NodeStatus_READY))
	}
	for i := range services {
		service := replicated(fmt.Sprintf("service%d", i), uint64(replicas))
		objects := []store.Object{service}
		for slot := range replicas {
			n := i*replicas + slot
			objects = append(objects, &swarmv1.Task{
				Id: fmt.Sprintf("task%d", n), ServiceId: service.GetId(), Slot: uint64(slot + 1), NodeId: fmt.Sprintf("node%d", n%nodes),
				Status: status(n), DesiredState: swarmv1.TaskState_RUNNING,
			})
		}
		create(b, s, objects...)
	}
}
