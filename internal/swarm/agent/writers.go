package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/template"
)

// stoppingWriters indexes the tasks that are being stopped and may still write to volumes or bind mounts. The
// managers cannot wait for these if they have given them up, for example while the node was unreachable.
type stoppingWriters struct {
	byTask map[*taskState][]dataKey
	byData map[dataKey]*busyData
}

// dataKey identifies data that a task must not use before another one has stopped writing to it.
type dataKey struct {
	source string // the name of a volume, or the path of a bind mount
	// service and slot limit the key to one replica, if they are set. service is a name, not an ID, so that
	// the key also matches a service that was removed and created again.
	service string
	slot    uint64
	// discarded stands for all slots of the service. It is for tasks that are removed, and not replaced: if their
	// service is created again, its tasks may have other slots.
	discarded bool
}

// busyData has at least one stopping writer.
type busyData struct {
	writers int
	waiting map[*taskState]bool // reconciled when the last writer has stopped
}

// trackWriter adds a task to w.stopping, or removes it and resumes the tasks that wait for it. w.mu is held
// in all methods of this file, up to awaitForeignWriters.
func (w *worker) trackWriter(c *taskState) {
	if !w.configured { // templates need the node's description
		return
	}
	stopping := !c.removed && (c.stopFailed || nextStep(w.progress(c)) == stepStop)
	keys, tracked := w.stopping.byTask[c]
	switch {
	case stopping && !tracked:
		w.stopping.add(c, w.writtenData(c))
	case !stopping && tracked:
		for _, waiting := range w.stopping.remove(c, keys) {
			w.reconcile(waiting)
		}
	}
}

func (s *stoppingWriters) add(c *taskState, keys []dataKey) {
	if len(keys) > 0 {
		s.byTask[c] = keys
	}
	for _, key := range keys {
		if s.byData[key] == nil {
			s.byData[key] = &busyData{waiting: map[*taskState]bool{}}
		}
		s.byData[key].writers++
	}
}

// remove returns the tasks that have waited for the data that is now free.
func (s *stoppingWriters) remove(c *taskState, keys []dataKey) (resumed []*taskState) {
	delete(s.byTask, c)
	for _, key := range keys {
		v := s.byData[key]
		v.writers--
		if v.writers > 0 {
			continue
		}
		delete(s.byData, key)
		for waiting := range v.waiting {
			resumed = append(resumed, waiting)
		}
	}
	return resumed
}

// delayStart reports whether a task that is due to start must wait for another writer of its data. If so,
// the task is reconciled again when that writer has stopped.
func (w *worker) delayStart(c *taskState) bool {
	keys := w.neededData(c.task)
	if len(keys) > 0 && !w.orphansRemoved { // their mounts are unknown
		return true
	}
	for _, key := range keys {
		v := w.stopping.byData[key]
		if v == nil {
			continue
		}
		v.waiting[c] = true
		if c.status.GetErr() == "" || extension.NoticeOf(c.status) != "" {
			event := "an earlier task has stopped writing to the volume " + key.source
			w.setWaitReason(c, extension.VolumeBusyMessage(event))
		}
		return true
	}
	return false
}

// writtenData returns the keys for which other tasks must wait while a task stops.
func (w *worker) writtenData(c *taskState) (keys []dataKey) {
	for _, m := range w.dataMounts(c.task) {
		if m.GetReadonly() {
			continue
		}
		keys = append(keys, dataKey{source: path.Clean(m.GetSource())}, replicaKey(c.task, m))
		if c.unassigned || c.task.GetDesiredState() == swarmv1.TaskState_REMOVE {
			keys = append(keys, discardedKey(c.task, m))
		}
	}
	return keys
}

// neededData returns the keys that t waits for. The sole writer of a volume, or of a directory with a home, waits for
// any task. Other writers wait for those of their own replica, and those that their service has discarded.
func (w *worker) neededData(t *swarmv1.Task) (keys []dataKey) {
	for _, m := range w.dataMounts(t) {
		notes, source := extension.NotesOf(t), path.Clean(m.GetSource())
		_, hasHome := notes.Homes.Of(source)
		switch {
		case notes.SoleWriter && (hasHome || m.GetType() == swarmv1.Mount_VOLUME):
			keys = append(keys, dataKey{source: source})
		case !m.GetReadonly():
			keys = append(keys, replicaKey(t, m), discardedKey(t, m))
		}
	}
	return keys
}

// writesAlone reports whether no other task of its service may write to the volumes of t on this engine. The task of a
// global service has no slot, and its node's copy is its own.
func (w *worker) writesAlone(t *swarmv1.Task) bool {
	isWritten := func(m *swarmv1.Mount) bool { return m.GetType() == swarmv1.Mount_VOLUME && !m.GetReadonly() }
	isGlobal := t.GetSlot() == 0 && t.GetJobIteration() == nil
	return extension.NotesOf(t).SoleWriter || (isGlobal && slices.ContainsFunc(w.dataMounts(t), isWritten))
}

func replicaKey(t *swarmv1.Task, m *swarmv1.Mount) dataKey {
	return dataKey{source: path.Clean(m.GetSource()), service: t.GetServiceAnnotations().GetName(), slot: t.GetSlot()}
}

func discardedKey(t *swarmv1.Task, m *swarmv1.Mount) dataKey {
	return dataKey{source: path.Clean(m.GetSource()), service: t.GetServiceAnnotations().GetName(), discarded: true}
}

// dataMounts returns the named volumes and the writable bind mounts of a task, with their templates filled.
func (w *worker) dataMounts(t *swarmv1.Task) (mounts []*swarmv1.Mount) {
	counts := func(m *swarmv1.Mount) bool {
		return m.GetType() == swarmv1.Mount_VOLUME && m.GetSource() != "" || localvolume.IsWritableBind(m)
	}
	if !slices.ContainsFunc(localvolume.WithAnonymous(t), counts) {
		return nil
	}
	filled, _ := template.Expand(t, w.node.GetDescription()) // a task with an invalid template never starts
	for _, m := range localvolume.WithAnonymous(filled) {
		if counts(m) {
			mounts = append(mounts, m)
		}
	}
	return mounts
}

// setWaitReason shows why a task does not start yet, or with "" that it no longer waits.
func (w *worker) setWaitReason(c *taskState, why string) {
	if extension.SameText(c.status, &swarmv1.TaskStatus{Message: c.status.GetMessage(), Err: cmp.Or(why, c.notice)}) {
		return
	}
	var r stepResult
	if why != "" {
		r.err = errors.New(why)
	}
	w.setStatus(c, c.status.GetState(), c.status.GetMessage(), r)
}

// awaitForeignWriters blocks until no task of another node writes to the volumes of t on this engine. It
// returns an error only if ctx is canceled. Such tasks are left when a machine loses its state and joins
// again. The executor stops them, unless they may belong to another skep.
func (w *worker) awaitForeignWriters(ctx context.Context, c *taskState, t *swarmv1.Task) error {
	pause := backoff.Backoff{Min: firstRetry, Max: maxRetry}
	for {
		writer, err := w.exec.ForeignWriter(ctx, t)
		var event string
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			event = "the engine tells whether other containers write to the task's volumes: " + err.Error()
		case writer == nil:
			return nil
		default:
			event = fmt.Sprintf("the container %s, a task of a former node on this machine, has stopped writing to "+
				"the volume %s; run on this task's node: docker stop %[1]s", writer.Container, writer.Volume)
		}
		w.mu.Lock()
		w.setWaitReason(c, extension.VolumeBusyMessage(event))
		w.mu.Unlock()
		if err := pause.Wait(ctx); err != nil {
			return err
		}
	}
}
