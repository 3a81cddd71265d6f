package dispatcher

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// streams takes the changes of nodes as their streams would, and counts them.
type streams struct {
	*taskChanges
	messages atomic.Int64
}

func startStreams(t *testing.T, nodes int) *streams {
	s := &streams{taskChanges: newTaskChanges()}
	for i := range nodes {
		b := s.subscribe(fmt.Sprint(i))
		<-b.pending
		s.take(b)
		go func() {
			for {
				select {
				case <-b.pending:
					s.take(b)
					s.messages.Add(1)
				case <-t.Context().Done():
					return
				}
			}
		}()
	}
	go func() { _ = s.run(t.Context()) }()
	return s
}

// assign gives each node a new task, and waits for the streams that are woken at once.
func (s *streams) assign() {
	commit := new(store.Commit)
	for id := range s.nodes {
		commit.Events = append(commit.Events, created(id, id, 7))
	}
	s.add(commit)
	synctest.Wait()
}

func created(id, nodeID string, slot uint64) store.Event {
	status := &swarmv1.TaskStatus{State: swarmv1.TaskState_ASSIGNED}
	return store.Event{Action: store.Create, Object: &swarmv1.Task{Id: id, NodeId: nodeID, Slot: slot, Status: status}}
}

func TestTaskChanges_wakesSomeStreamsAtOnceAndTheOthersInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startStreams(t, 1000)
		s.assign()
		if got := s.messages.Load(); got < 10 || got > 100 {
			t.Errorf("%d streams were woken at once, want 10 to 100", got)
		}
		burst := time.Duration((1000 - longQueue) * (messageWork + 1) / mostPace(1000) * float64(time.Second))
		time.Sleep(burst / 2)
		if got := s.messages.Load(); got > 600 {
			t.Errorf("%d streams were woken within %v, want at most 600", got, burst/2)
		}
		time.Sleep(burst/2 + 250*time.Millisecond)
		if got := s.messages.Load(); got != 1000 {
			t.Errorf("%d streams were woken at the end, want all", got)
		}
	})
}

func TestTaskChanges_sendsTheFirstReplicaOfAServiceBeforeOtherTasks(t *testing.T) {
	for slot, atOnce := range map[uint64]bool{1: true, 2: false} {
		synctest.Test(t, func(t *testing.T) {
			s := startStreams(t, 1000)
			s.assign()
			other := s.subscribe("other")
			<-other.pending
			s.take(other)
			began := time.Now()
			s.add(&store.Commit{Events: []store.Event{created("first", "other", slot)}})
			<-other.pending
			if took := time.Since(began); took <= 10*time.Millisecond != atOnce {
				t.Errorf("the task in slot %d was sent after %v", slot, took)
			}
		})
	}
}
