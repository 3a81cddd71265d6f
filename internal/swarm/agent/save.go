package agent

import (
	"context"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/faultlog"
)

// saveInterval is the minimum time between two writes to the task database. All changes in
// between are written together.
const saveInterval = time.Second

// queueSave queues a task to be written to the task database. w.mu is held.
func (w *worker) queueSave(c *taskState) {
	if w.dir == "" {
		return
	}
	if !c.savePending {
		c.savePending = true
		w.pendingSaves = append(w.pendingSaves, c)
	}
	w.saveWake.Notify()
}

// runSaver writes changed tasks to the task database until ctx is canceled.
func (w *worker) runSaver(ctx context.Context) {
	defer faultlog.Ended(w.log, "task database")
	failing := false
	for {
		select {
		case <-w.saveWake:
		case <-ctx.Done():
			return
		}
		err := w.save()
		if err != nil && !failing {
			w.log.Error("cannot write the task database; retrying. If skep restarts before that, it may not know which tasks have ended", "err", err,
				faultlog.Lasting("task database", "Check the disk with the state directory; skep retries by itself."))
		}
		if err == nil {
			faultlog.Ended(w.log, "task database")
		}
		failing = err != nil
		if backoff.Sleep(ctx, saveInterval) != nil {
			return
		}
	}
}

func (w *worker) save() error {
	if w.db == nil {
		db, err := openTaskDB(w.dir, w.log)
		if err != nil {
			w.saveWake.Notify()
			return err
		}
		w.db = db
	}
	node, changed, entries := w.takeSaves()
	if node == nil && len(entries) == 0 {
		return nil
	}
	// Tasks that restore has not taken are from before a late opening. The current ones are written after them.
	var outdated []taskRecord
	for _, t := range w.db.tasks {
		outdated = append(outdated, taskRecord{id: t.GetId(), removed: true})
	}
	err := w.db.write(node, append(outdated, entries...))
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		for _, c := range changed {
			w.queueSave(c)
		}
		w.saveWake.Notify()
		return err
	}
	w.db.tasks = nil
	if node != nil {
		w.savedNode = node
	}
	for i, c := range changed {
		if t := entries[i].task; t != nil {
			c.saved = t
		}
	}
	return nil
}

func (w *worker) takeSaves() (node *swarmv1.Node, changed []*taskState, entries []taskRecord) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.node != w.savedNode {
		node = w.node
	}
	changed, w.pendingSaves = w.pendingSaves, nil
	for _, c := range changed {
		c.savePending = false
		e := taskRecord{id: c.task.GetId(), removed: c.removed && w.tasks[c.task.GetId()] == nil, status: c.status}
		if c.task != c.saved {
			e.task = c.task
		}
		entries = append(entries, e)
	}
	return node, changed, entries
}
