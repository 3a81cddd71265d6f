package dispatcher

import (
	"context"
	"fmt"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

// few is a small limit that tests can reach.
const few = 100

// full returns a store with that many assigned tasks of the node n, and the commit that created
// them.
func full(t *testing.T, tasks int) (*store.Store, *store.Commit) {
	t.Helper()
	s := storetest.New(t)
	_, watch := s.Watch()
	err := s.Update(t.Context(), func(tx *store.Tx) error {
		for i := range tasks {
			status := &swarmv1.TaskStatus{State: swarmv1.TaskState_ASSIGNED}
			if err := tx.Create(&swarmv1.Task{Id: fmt.Sprint(i), NodeId: "n", Status: status}); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	commit, err := watch.Next(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return s, commit
}

func TestTaskChanges_areBoundedForABlockedNode(t *testing.T) {
	s, commit := full(t, few+1)
	m := newTaskChanges()
	m.limit = few
	b := m.subscribe("n")
	m.take(b)
	m.add(&store.Commit{Events: commit.Events[:few]})
	if changed, all := m.take(b); len(changed) != few || all {
		t.Errorf("%d changes are remembered, want %d", len(changed), few)
	}
	m.add(commit)
	m.add(commit)
	changed, all := m.take(b)
	if len(changed) != 0 || !all {
		t.Errorf("got %d remembered changes and overflow = %v, want 0 and true", len(changed), all)
	}
	told := newSentState("n")
	if next := told.diff(s.View(), told.allTasks(s.View())); len(next) != few+1 {
		t.Errorf("the node receives %d tasks, want %d", len(next), few+1)
	}
}

func TestStatusWriter_blocksWhileTheQueueIsFull(t *testing.T) {
	s, _ := full(t, few+1)
	r := newStatusWriter(Config{Store: s, Started: func(time.Duration) {}}, make(chan struct{}))
	r.limit = few
	running := func() *swarmv1.TaskStatus { return &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING} }
	for i := range few {
		if err := r.enqueue(t.Context(), fmt.Sprint(i), running()); err != nil {
			t.Fatal(err)
		}
	}
	if r.tryEnqueue("0", &swarmv1.TaskStatus{State: swarmv1.TaskState_FAILED}) != nil {
		t.Error("a full queue rejected a new status of a task that is already queued")
	}
	last := fmt.Sprint(few)
	room := r.tryEnqueue(last, running())
	if room == nil {
		t.Fatal("the queue has no limit")
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- r.run(ctx) }()
	<-room
	if err := r.enqueue(ctx, last, running()); err != nil {
		t.Error(err)
	}
	_, watch := s.Watch()
	for s.View().Tasks.Get(last).GetStatus().GetState() != swarmv1.TaskState_RUNNING {
		if _, err := watch.Next(ctx); err != nil {
			t.Fatal(err)
		}
	}
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if got := s.View().Tasks.Get("0").GetStatus().GetState(); got != swarmv1.TaskState_FAILED {
		t.Errorf("the first task is %v, want FAILED", got)
	}
}
