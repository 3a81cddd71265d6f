package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/agent/template"
	"github.com/skep/skep/internal/swarm/extension"
)

// stoppingWriters indexes the tasks that are being stopped and may still write to named volumes. The
// managers cannot wait for these if they have given them up, for example while the node was unreachable.
type stoppingWriters struct {
	byTask   map[*taskState][]string // names of volumes
	byVolume map[string]*busyVolume
}

// busyVolume is a volume with at least one stopping writer.
type busyVolume struct {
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
	names, tracked := w.stopping.byTask[c]
	switch {
	case stopping && !tracked:
		w.stopping.add(c, w.namedVolumes(c.task, true))
	case !stopping && tracked:
		for _, waiting := range w.stopping.remove(c, names) {
			w.reconcile(waiting)
		}
	}
}

func (s *stoppingWriters) add(c *taskState, names []string) {
	if len(names) > 0 {
		s.byTask[c] = names
	}
	for _, name := range names {
		if s.byVolume[name] == nil {
			s.byVolume[name] = &busyVolume{waiting: map[*taskState]bool{}}
		}
		s.byVolume[name].writers++
	}
}

// remove returns the tasks that have waited for the volumes that are now free.
func (s *stoppingWriters) remove(c *taskState, names []string) (resumed []*taskState) {
	delete(s.byTask, c)
	for _, name := range names {
		v := s.byVolume[name]
		v.writers--
		if v.writers > 0 {
			continue
		}
		delete(s.byVolume, name)
		for waiting := range v.waiting {
			resumed = append(resumed, waiting)
		}
	}
	return resumed
}

// delayStart reports whether a task that is due to start must wait for another writer of its volumes. If so,
// the task is reconciled again when that writer has stopped.
func (w *worker) delayStart(c *taskState) bool {
	if !extension.NotesOf(c.task).SoleWriter {
		return false
	}
	if !w.orphansRemoved { // their volumes are unknown
		return true
	}
	for _, name := range w.namedVolumes(c.task, false) {
		v := w.stopping.byVolume[name]
		if v == nil {
			continue
		}
		v.waiting[c] = true
		if c.status.GetErr() == "" || extension.ImageNoticeOf(c.status) != "" {
			w.setWaitReason(c, extension.VolumeBusyMessage("an earlier task has stopped writing to the volume "+name))
		}
		return true
	}
	return false
}

// namedVolumes returns the names of the volumes that a task mounts, or only of those that it can write to.
func (w *worker) namedVolumes(t *swarmv1.Task, onlyWritable bool) []string {
	counts := func(m *swarmv1.Mount) bool {
		named := m.GetType() == swarmv1.Mount_VOLUME && m.GetSource() != ""
		return named && (!onlyWritable || !m.GetReadonly())
	}
	if !slices.ContainsFunc(t.GetSpec().GetContainer().GetMounts(), counts) {
		return nil
	}
	filled, _ := template.Expand(t, w.node.GetDescription()) // a task with an invalid template never starts
	var names []string
	for _, m := range filled.GetSpec().GetContainer().GetMounts() {
		if counts(m) {
			names = append(names, m.GetSource())
		}
	}
	return names
}

// setWaitReason shows why a task does not start yet, or with "" that it no longer waits.
func (w *worker) setWaitReason(c *taskState, why string) {
	if extension.SameText(c.status, &swarmv1.TaskStatus{Message: c.status.GetMessage(), Err: cmp.Or(why, c.imageNotice)}) {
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
