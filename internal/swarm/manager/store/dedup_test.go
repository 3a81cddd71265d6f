package store_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

type instant struct{}

func (instant) Propose(_ *swarmv1.InternalRaftRequest, done func(uint64, error)) { done(1, nil) }

// reportedStatus returns a status as the dispatcher stores it: each has its own copies of all parts.
func reportedStatus(n int) *swarmv1.TaskStatus {
	return &swarmv1.TaskStatus{
		State: swarmv1.TaskState_RUNNING, Message: strings.Clone("the container has started"), PortStatus: &swarmv1.PortStatus{},
		Timestamp: &timestamppb.Timestamp{Seconds: int64(n)}, AppliedAt: &timestamppb.Timestamp{Seconds: int64(n), Nanos: 1}, AppliedBy: "manager",
		RuntimeStatus: &swarmv1.TaskStatus_Container{Container: &swarmv1.ContainerStatus{ContainerId: fmt.Sprintf("%064d", n), Pid: int32(n)}},
	}
}

// setStatuses stores a status for each of the tasks with the IDs 0 to count-1, in one transaction.
func setStatuses(t *testing.T, s *store.Store, count int, status func(n int) *swarmv1.TaskStatus) {
	t.Helper()
	update(t, s, func(tx *store.Tx) error {
		for n := range count {
			task := store.Copy(tx.Tasks.Get(fmt.Sprint(n)))
			task.Status = status(n)
			if err := tx.Update(task); err != nil {
				return err
			}
		}
		return nil
	})
}

func TestUpdate_keepsAllFieldsOfStatusesOnAllManagers(t *testing.T) {
	status := func(n int) *swarmv1.TaskStatus {
		s := reportedStatus(n)
		switch n {
		case 1:
			s.Message, s.PortStatus = "another", &swarmv1.PortStatus{Ports: []*swarmv1.PortConfig{{PublishedPort: 80}}}
		case 2:
			s.PortStatus = nil
			s.ProtoReflect().SetUnknown([]byte{0xf8, 0x3f, 1})
			s.GetContainer().ProtoReflect().SetUnknown([]byte{0xf8, 0x3f, 2})
		case 3:
			s.Timestamp = nil
		case 4:
			s.AppliedAt = nil
		case 5:
			s.RuntimeStatus = nil
		}
		return s
	}
	const count = 6
	raft := &fakeRaft{}
	leader, follower := store.New(), store.New()
	leader.Lead(raft, 0)
	for n := range count {
		create(t, leader, &swarmv1.Task{Id: fmt.Sprint(n)})
	}
	setStatuses(t, leader, count, status)
	raft.replicate(t, follower)
	for name, s := range map[string]*store.Store{"leader": leader, "follower": follower} {
		for n := range count {
			if got := s.View().Tasks.Get(fmt.Sprint(n)).GetStatus(); !proto.Equal(got, status(n)) {
				t.Errorf("%s: got the status %v, want %v", name, got, status(n))
			}
		}
	}
}

func TestUpdate_storesAStatusInFewAllocations(t *testing.T) {
	const count = 2000
	s := store.New()
	s.Lead(instant{}, 0)
	var tasks []store.Object
	for n := range count {
		tasks = append(tasks, &swarmv1.Task{Id: fmt.Sprint(n)})
	}
	create(t, s, tasks...)
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	setStatuses(t, s, count, reportedStatus)
	runtime.GC()
	runtime.ReadMemStats(&after)
	// The new task, its status, and the container's ID.
	if got := (int(after.HeapObjects) - int(before.HeapObjects)) / count; got > 3 {
		t.Errorf("%d more allocations are alive for each task, want at most 3", got)
	}
	runtime.KeepAlive(s)
}
