package dispatcher

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/tasksite"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

const (
	// maxPending is how many tasks may have a status that waits to be written. Further reports
	// block.
	maxPending = 20_000
	// maxText is the length in bytes to which a status's message and error are cut.
	maxText = 8 << 10
	// adoptionSize is a generous estimate of the bytes that an anonymous volume adds to a transaction.
	adoptionSize = 8 << 10
)

// statusWriter writes the task statuses that nodes report. While a batch is written, further
// reports are collected, the latest of each task, and form the next batch. A single report is
// written at once.
type statusWriter struct {
	store  *store.Store
	nodeID string          // of this manager
	done   <-chan struct{} // closed when the leadership term ends
	log    *slog.Logger
	// Config.Started, called under mu.
	started func(took time.Duration)
	limit   int         // maxReports
	wake    wake.Signal // next is not empty
	// skipped has the statuses that wait for the pause after a panic. Only run uses it.
	skipped map[string]*swarmv1.TaskStatus

	mu      sync.Mutex // guards the fields below
	next    map[string]*swarmv1.TaskStatus
	writing map[string]*swarmv1.TaskStatus
	space   wake.Broadcast // notified when next was emptied
}

func newStatusWriter(cfg Config, over <-chan struct{}) *statusWriter {
	return &statusWriter{
		store: cfg.Store, nodeID: cfg.NodeID, log: cfg.Logger, started: cfg.Started, limit: maxPending, done: over, wake: wake.New(),
		next: map[string]*swarmv1.TaskStatus{}, skipped: map[string]*swarmv1.TaskStatus{},
	}
}

// enqueue takes ownership of s. It returns once s is queued, or at once if s has nothing new. It
// blocks while the queue is full.
func (r *statusWriter) enqueue(ctx context.Context, taskID string, s *swarmv1.TaskStatus) error {
	s.AppliedBy, s.AppliedAt = r.nodeID, timestamppb.Now()
	for {
		space := r.tryEnqueue(taskID, s)
		if space == nil {
			return nil
		}
		select {
		case <-space:
		case <-r.done:
			return errDisconnect
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// tryEnqueue returns nil if s was queued or has nothing new, else a channel that is closed when
// there is space.
func (r *statusWriter) tryEnqueue(taskID string, s *swarmv1.TaskStatus) (space <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	newest, queued := r.next[taskID]
	if !queued {
		newest = r.writing[taskID]
	}
	if newest == nil {
		newest = r.store.View().Tasks.Get(taskID).GetStatus()
	}
	switch {
	case !isNewer(newest, s):
		return nil
	case !queued && len(r.next) >= r.limit:
		return r.space.Next()
	}
	r.next[taskID] = s
	if s.GetState() == swarmv1.TaskState_RUNNING && newest.GetState() < swarmv1.TaskState_RUNNING {
		r.started(time.Since(r.store.View().Tasks.Get(taskID).GetMeta().GetCreatedAt().AsTime()))
	}
	r.wake.Notify()
	return nil
}

// isNewer reports whether s adds something to old. A task's state never goes back, whatever order
// reports arrive in.
func isNewer(old, s *swarmv1.TaskStatus) bool {
	if s.GetState() != old.GetState() {
		return s.GetState() > old.GetState()
	}
	return !extension.SameText(s, old) ||
		!proto.Equal(s.GetContainer(), old.GetContainer()) || !proto.Equal(s.GetPortStatus(), old.GetPortStatus())
}

// run writes batches until ctx is canceled. Pending statuses are dropped then: the end of this term
// ends all sessions, and nodes report all statuses again to the next leader.
func (r *statusWriter) run(ctx context.Context) error {
	return panics.Rebuild(ctx, "store the statuses of tasks", r.writeBatches)
}

// requeue takes up the statuses that an earlier call of writeBatches has left.
func (r *statusWriter) requeue() {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.Copy(r.skipped, r.writing)
	if len(r.skipped) == 0 {
		return
	}
	maps.Copy(r.skipped, r.next)
	r.next = r.skipped
	r.skipped = map[string]*swarmv1.TaskStatus{}
	r.wake.Notify()
}

func (r *statusWriter) writeBatches(ctx context.Context) error {
	r.requeue()
	for {
		select {
		case <-r.wake:
		case <-ctx.Done():
			return nil
		}
		r.mu.Lock()
		r.writing, r.next = r.next, make(map[string]*swarmv1.TaskStatus, min(len(r.next), maxPending))
		r.space.Notify()
		r.mu.Unlock()
		err := retry(ctx, func() error { return r.write(ctx, r.writing) })
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return fmt.Errorf("write task statuses: %w", err)
		}
		r.mu.Lock()
		r.writing = nil
		r.mu.Unlock()
	}
}

// write is idempotent, so it may be retried after an error.
func (r *statusWriter) write(ctx context.Context, batch map[string]*swarmv1.TaskStatus) error {
	view, writes := r.store.View(), r.store.Pipeline()
	// Sorted, so that tasks which are stored side by side are written together.
	ids := slices.Sorted(maps.Keys(batch))
	size := func(id string) int {
		t := view.Tasks.Get(id)
		n := t.SizeVT() + batch[id].SizeVT()
		if s := keeperOf(view, t, batch[id]); s != nil {
			n += s.SizeVT() + len(batch[id].GetContainer().GetAnonymousVolumes())*adoptionSize
		}
		return n
	}
	for part := range batches(ids, store.BatchSize, size) {
		err := writes.Update(ctx, func(tx *store.Tx) error {
			for _, id := range part {
				if err := r.apply(ctx, tx, id, batch[id]); err != nil {
					return err
				}
			}
			return nil
		})
		if errors.Is(err, store.ErrTooLarge) { // a single task: batches are smaller than that
			r.log.Error("cannot store the status of a task: its spec is too large; dropping the status", "task", part[0])
		} else if err != nil {
			return err
		}
	}
	return writes.Wait(ctx)
}

// apply calls applyStatus, or keeps the status for later if that has panicked for the task's service.
func (r *statusWriter) apply(ctx context.Context, tx *store.Tx, taskID string, s *swarmv1.TaskStatus) (err error) {
	isApplied := false
	panics.CursorOf(ctx).Visit(tx.Tasks.Get(taskID).GetServiceAnnotations().GetName(), func() {
		err = applyStatus(tx, taskID, s)
		isApplied = true
	})
	if !isApplied {
		r.skipped[taskID] = s
	}
	return err
}

// applyStatus sets a task's status, if that has something new. A task that is to be removed once it
// has ended is deleted right away: one change instead of two, when a service with tens of thousands
// of tasks is removed.
func applyStatus(tx *store.Tx, taskID string, s *swarmv1.TaskStatus) error {
	old := tx.Tasks.Get(taskID)
	if old == nil || !isNewer(old.GetStatus(), s) {
		return nil
	}
	if old.GetDesiredState() == swarmv1.TaskState_REMOVE && s.GetState() > swarmv1.TaskState_RUNNING {
		return tx.Delete(old)
	}
	t := store.Copy(old)
	t.Status = s
	addStartTime(t, old.GetStatus())
	if stored := keeperOf(tx.View, t, s); stored != nil {
		service := store.Copy(stored)
		err := tasksite.Adopt(tx, service, t)
		if err == nil && !slices.Equal(service.GetAnonymousVolumes(), stored.GetAnonymousVolumes()) {
			err = tx.Update(service)
		}
		if err != nil {
			return err
		}
	}
	return tx.Update(t)
}

// maxStartTime limits what one report of a node adds to the start time of a task.
const maxStartTime = time.Hour

// addStartTime adds the time since the previous status to the note StartTime, if the task has spent it on getting ready.
// t must be a copy.
func addStartTime(t *swarmv1.Task, previous *swarmv1.TaskStatus) {
	wasStarting := previous.GetState() == swarmv1.TaskState_STARTING && !tasks.Ended(t)
	hasOpenedPorts := extension.ReadinessOf(previous) == extension.Awaited && tasks.Ready(t)
	if !wasStarting && !hasOpenedPorts || previous.GetTimestamp() == nil {
		return
	}
	took := t.GetStatus().GetTimestamp().AsTime().Sub(previous.GetTimestamp().AsTime())
	if took < time.Second { // most tasks then go on sharing their annotations
		return
	}
	notes := extension.NotesOf(t)
	notes.StartTime += min(took, maxStartTime).Round(time.Second)
	extension.SetNotes(t, notes)
}

// keeperOf returns the service of t if status has anonymous volumes that it keeps, or else nil.
func keeperOf(v *store.View, t *swarmv1.Task, status *swarmv1.TaskStatus) *swarmv1.Service {
	s := v.Services.Get(t.GetServiceId())
	if len(status.GetContainer().GetAnonymousVolumes()) == 0 || !localvolume.KeepsAnonymous(s) {
		return nil
	}
	return s
}

func truncate(s string) string {
	return words.Shorten(s, maxText)
}
