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
	messages, tasks atomic.Int64
	added           int
}

func startStreams(t *testing.T, nodes int) *streams {
	s := &streams{taskChanges: newTaskChanges(0)}
	for i := range nodes {
		b := s.subscribe(fmt.Sprint(i))
		<-b.pending
		s.take(b)
		go func() {
			for {
				select {
				case <-b.pending:
					changed, _ := s.take(b)
					s.messages.Add(1)
					s.tasks.Add(int64(len(changed)))
				case <-t.Context().Done():
					return
				}
			}
		}()
	}
	go func() { _ = s.run(t.Context()) }()
	return s
}

// assign gives each of some nodes a new task, and waits for the streams that are woken at once.
func (s *streams) assign(first, nodes int, desired swarmv1.TaskState) {
	commit := new(store.Commit)
	for i := range nodes {
		s.added++
		commit.Events = append(commit.Events, store.Event{Action: store.Create, Object: &swarmv1.Task{
			Id: fmt.Sprint(s.added), NodeId: fmt.Sprint((first + i) % len(s.nodes)),
			DesiredState: desired, Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_ASSIGNED},
		}})
	}
	s.add(commit)
	synctest.Wait()
}

func TestTaskChanges_wakesSomeStreamsAtOnceAndTheOthersInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startStreams(t, 1000)
		s.assign(0, 1000, swarmv1.TaskState_READY)
		if got := s.messages.Load(); got < 10 || got > 100 {
			t.Errorf("%d streams were woken at once, want 10 to 100", got)
		}
		time.Sleep(200 * time.Millisecond)
		if got := s.messages.Load(); got != 1000 {
			t.Errorf("%d streams were woken within 200 ms, want all", got)
		}
	})
}

func TestBurst_sendsFewMessagesAndDelaysNothingElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startStreams(t, 1000)
		other := s.subscribe("other")
		<-other.pending
		s.take(other)
		for service := range 200 {
			s.assign(250*service%1000, 250, swarmv1.TaskState_RUNNING)
			if service == 0 && s.tasks.Load() == 0 {
				t.Error("the first tasks wait")
			}
			time.Sleep(20 * time.Millisecond)
		}
		s.add(&store.Commit{Events: []store.Event{{Action: store.Remove, Object: &swarmv1.Task{
			NodeId: "other", Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING},
		}}}})
		select {
		case <-other.pending:
		case <-time.After(20 * time.Millisecond):
			t.Error("the removal of a task waits for the burst")
		}
		time.Sleep(time.Second)
		if messages, tasks := s.messages.Load(), s.tasks.Load(); messages > 2500 || tasks != 50_000 {
			t.Errorf("%d tasks were sent in %d messages, want 50,000 in at most 2,500", tasks, messages)
		}
	})
}

func TestBurst_lastsWhileServicesAreCreatedSlowly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startStreams(t, 1000)
		for range 20 {
			s.assign(0, 1000, swarmv1.TaskState_RUNNING)
			time.Sleep(500 * time.Millisecond)
		}
		time.Sleep(maxGap)
		if messages, tasks := s.messages.Load(), s.tasks.Load(); messages > 5000 || tasks != 20_000 {
			t.Errorf("%d tasks were sent in %d messages, want 20,000 in at most 5,000", tasks, messages)
		}
	})
}

func TestBurst_thatNeverEndsStillReachesAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startStreams(t, 3000)
		s.assign(0, 3000, swarmv1.TaskState_RUNNING)
		for began := time.Now(); time.Since(began) < burstRound; time.Sleep(minGap / 2) {
			s.assign(0, 1, swarmv1.TaskState_RUNNING)
		}
		if got := s.tasks.Load(); got < 3000 {
			t.Errorf("%d of 3,000 tasks were sent within %v", got, burstRound)
		}
	})
}
