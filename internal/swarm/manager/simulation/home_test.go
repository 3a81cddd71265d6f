package simulation

import (
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file checks how volumes get and change their homes: rules 3 and 4 of the package's documentation. A record is
// only a claim of the managers. It counts once the disks and the users' commands justify it. The storage's mu is held.

// home is where the data of a volume belongs.
type home struct {
	node string // empty if the volume has none
	data *write // tasks must find at least this
	// epoch rises whenever the volume loses a home.
	epoch int
	// findable has the nodes with data that the managers cannot miss when they choose the next home. Those nodes have
	// been up since before the question arose.
	findable map[string]bool
	// givenUp is set if the next home must be none of findable.
	givenUp bool
	// awaitsWriter is set if tasks must not write beside the container that wrote to the data when it was adopted.
	awaitsWriter bool
	// disturbed is set once a user has removed or unmounted a copy, or has restored a backup.
	disturbed bool
	// expendable has the data that users have allowed a move to replace.
	expendable []*write
}

func (s *storage) home(volume string) *home {
	if s.homes[volume] == nil {
		s.homes[volume] = &home{findable: map[string]bool{}}
	}
	return s.homes[volume]
}

// isHome reports whether a node is on the machine that is the home of a volume.
func (s *storage) isHome(node, volume string) bool {
	h := s.home(volume)
	return h.node != "" && s.disks[h.node].hostname == s.disks[node].hostname
}

// release ends the home of a volume.
func (h *home) release() {
	*h = home{epoch: h.epoch + 1, findable: map[string]bool{}, disturbed: h.disturbed, expendable: h.expendable}
}

// settle makes a node the home, with the data that it has.
func (s *storage) settle(volume, node string) {
	h := s.home(volume)
	h.release()
	h.node, h.data = node, s.copyOn(node, volume).data
}

// expectFound makes a node findable if it is up and has data.
func (s *storage) expectFound(volume, node string) {
	if !tasks.NodeDown(s.rules.truth().Nodes.Get(node)) && s.copyOn(node, volume).data != nil {
		s.home(volume).findable[node] = true
	}
}

// onGiveUp is called when a user has given the data of a volume up.
func (s *storage) onGiveUp(volume string) {
	s.counts["give-ups"]++
	s.home(volume).release()
	s.home(volume).givenUp = true
	for node := range s.disks {
		s.expectFound(volume, node)
	}
}

// onRestore is called when the records have gone back to a backup. The managers must find each home again.
func (s *storage) onRestore() {
	s.counts["restores"]++
	for volume, h := range s.homes {
		last := *h
		h.release()
		h.disturbed = true
		if last.data != nil && s.copyOn(last.node, volume).data.includes(last.data) {
			s.expectFound(volume, last.node)
		}
	}
}

// onRecordChange is called when a record begins, changes or ends. was is nil unless it changes.
func (s *storage) onRecordChange(action store.Action, was, r *localvolume.Record) {
	// Each task that fails before it has a container claims the volume anew.
	followsTask := !r.Created && time.Since(s.taskChanged) < time.Second
	if !followsTask {
		s.recordChanged = time.Now()
	}
	switch h := s.home(r.Name); {
	case action == store.Remove && h.data != nil:
		s.rules.violation("rule 3: the managers forget that %s has its home on %s", r.Name, h.node)
	case action == store.Remove:
		if h.givenUp || h.node != "" {
			h.release()
		}
	case was != nil && isHandover(was.Move):
		s.checkHandover(was, r)
	case was != nil && was.Move != nil && !was.Move.IsFailover() && h.node != "":
		s.checkMove(was, r)
	case r.Move != nil && r.Move.Automatic && !r.Move.IsFailover():
		s.checkCauseOfMove(r)
	case r.State == localvolume.Missing && !h.disturbed:
		s.rules.violation("rule 1: %s counts as missing, and nothing has happened to it", r.Name)
	case r.State == localvolume.Placed && !r.Unverified:
		s.checkHome(was, r)
	case r.Node.ID == "" && h.node != "" && h.data == nil:
		h.release() // it never had data
	}
}

// checkHome checks the home that a record names.
func (s *storage) checkHome(was, r *localvolume.Record) {
	h, node := s.home(r.Name), r.Node.ID
	isAdopted := h.findable[node]
	keepsToken := was != nil && (was.Token == "" || was.Token == r.Token)
	switch {
	case s.isHome(node, r.Name) && keepsToken && s.copyOn(node, r.Name).data.includes(h.data):
		h.node = node
		return
	case s.hasLeftFor(node, r.Name):
		s.counts["homes that followed the policy leave"]++
		isAdopted = false
	case s.isHome(node, r.Name):
		return // checkStart notices if tasks get other data
	case h.data != nil:
		s.rules.violation("rule 3: the home of %s changes from %s to %s", r.Name, h.node, node)
	case h.givenUp && isAdopted:
		s.rules.violation("rule 3: %s was given up, and gets its home on %s, which has older data", r.Name, node)
	case h.givenUp:
	case len(h.findable) > 1, len(h.findable) == 1 && !isAdopted:
		s.rules.violation("rule 4: %s gets its home on %s, and has data on %v", r.Name, node, h.findable)
	case isAdopted:
		s.counts["adopted copies"]++
	}
	s.settle(r.Name, node)
	h.awaitsWriter = isAdopted && !h.disturbed
}

// hasLeftFor reports whether a service with the policy leave has a task on a node that writes to a volume.
func (s *storage) hasLeftFor(node, volume string) bool {
	for _, a := range s.assignments {
		// The managers may have decided while the task was there, and asked the nodes since.
		isRecent := a.ended.IsZero() || time.Since(a.ended) < time.Minute
		if a.leaves && isRecent && a.task.GetNodeId() == node && !global(a.task) && writesTo(a.task, volume) {
			return true
		}
	}
	return false
}

func writesTo(t *swarmv1.Task, volume string) bool {
	return slices.ContainsFunc(mountsOf(t), func(m mount) bool { return m.writes && m.volume == volume })
}

// checkCauseOfMove checks that an automatic move interrupts a writer only for a task that writes to one of its volumes.
func (s *storage) checkCauseOfMove(r *localvolume.Record) {
	view, interrupts := s.rules.truth(), false
	for t := range view.Tasks.All() {
		isActive := tasks.Active(t) && view.Services.Get(t.GetServiceId()) != nil
		interrupts = interrupts || (isActive && writesTo(t, r.Name) && s.isPromised(t, r.Name))
		for _, moving := range records.OperationOf(view, r.Move.ID).Records {
			if !tasks.WasAssigned(t) && writesTo(t, moving.Name) {
				return
			}
		}
	}
	if interrupts {
		s.rules.violation("rule 3: %s moves although no writer needs that", r.Name)
	}
}

// checkMove checks a change of a record that had a move. When the move ends, one copy is current and has
// every write.
func (s *storage) checkMove(was, r *localvolume.Record) {
	from, to, h := was.Node.ID, was.Move.To.ID, s.home(was.Name)
	if r.Move != nil {
		if r.Move.Replace {
			h.expendable = append(h.expendable, s.copyOn(to, r.Name).data)
		}
		return
	}
	outcome, current := "moves undone while "+string(was.Move.Phase), from
	if r.LastMove.Error == "" {
		outcome, current = "moves finished", to
	}
	if was.Move.Automatic {
		outcome = "automatic " + outcome
	}
	s.counts[outcome]++
	if r.State != localvolume.Placed || r.Node.ID != current || r.CopyOn(current) != nil {
		s.rules.violation("bad move: %s is not the one current copy of %s: %s", current, r.Name, r.Encode())
	}
	if current == from {
		return
	}
	has, source := s.copyOn(to, r.Name).data, s.copyOn(from, r.Name)
	isReplaced := was.Token != "" && source.token != was.Token // by a user, after the copy
	if !has.includes(h.data) || (!isReplaced && !has.includes(source.data)) {
		s.rules.violation("bad move: %s has only %v on %s", r.Name, has, to)
	}
	s.settle(r.Name, to)
}

// checkInstall checks that a move destroys no data, unless a user has allowed that.
func (s *storage) checkInstall(node, volume string, data *write) {
	old := s.copyOn(node, volume).data
	if !data.includes(old) && !slices.Contains(s.home(volume).expendable, old) {
		s.rules.violation("destroyed data: a move replaces %v in %s on %s by %v", old, volume, node, data)
	}
}
