package agent

import (
	"errors"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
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
// in all methods of this file.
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
		if c.status.GetErr() == "" {
			why := extension.VolumeBusyMessage("an earlier task has stopped writing to the volume " + name)
			w.setStatus(c, c.status.GetState(), c.status.GetMessage(), stepResult{err: errors.New(why)})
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
