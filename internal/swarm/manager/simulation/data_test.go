package simulation

import (
	"maps"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file has the invariants about the data of volumes. The storage's mu is held in all methods of storage
// except onCommit and fill.

// expectations has what the invariants remember about volumes.
type expectations struct {
	histories   map[string]*history    // by volume
	assignments map[string]*assignment // by task ID, for tasks with volumes
	// commands has the effects of users' commands, by the ID of a config that the same transaction creates.
	commands      map[string]func()
	recordChanged time.Time
	taskChanged   time.Time      // of a task with volumes
	counts        map[string]int // of events that show what the simulation has covered
}

func newExpectations() expectations {
	return expectations{
		histories: map[string]*history{}, assignments: map[string]*assignment{},
		commands: map[string]func(){}, counts: map[string]int{},
	}
}

// history says which data the writers of a volume must find. A writer is protected if it is the only replica
// of its service that writes to the volume, and has the policy wait.
type history struct {
	// last has the last write of each service's protected writers, and unprotected the service's other
	// writes since then, with those that it may follow.
	last        map[string]*write
	unprotected map[string][]*write
	// wandered has the services that had unprotected writers. separate has those of them that have since
	// stayed with a copy of their own, which other services need not find.
	wandered, separate map[string]bool
	// strays has all unprotected writes, by service.
	strays map[string][]*write
	// The first protected writer must find one of initial. If mayBeNew is set, it may also find only data
	// that is newer than the write with the number newSince.
	initial  []*write
	mayBeNew bool
	newSince int
	// filledOn has the nodes with data from before the first service, while managers cannot have missed it.
	filledOn []string
	// decisions counts how often a user has given the data up, or has chosen another copy.
	decisions int
	// expendable has the data that users have allowed a move to replace.
	expendable []*write
}

// assignment is what a task was promised when it got its node.
type assignment struct {
	sole, protected map[string]bool // by volume
	decisions       map[string]int  // history.decisions at that time
	// followers has the services that may follow an unprotected write, by volume.
	followers map[string][]string
	writes    int // storage.writes at that time
	started   bool
}

func (s *storage) history(volume string) *history {
	if s.histories[volume] == nil {
		s.histories[volume] = &history{
			last: map[string]*write{}, unprotected: map[string][]*write{}, strays: map[string][]*write{},
			wandered: map[string]bool{}, separate: map[string]bool{}, mayBeNew: true,
		}
	}
	return s.histories[volume]
}

// fill writes to a new volume on a node, like a user before the first service.
func (s *storage) fill(node, volume string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.history(volume)
	h.initial = append(h.initial, s.appendTo(node, volume, "a user"))
	h.filledOn, h.mayBeNew = append(h.filledOn, node), false
	s.announce(node)
}

// excuseOverlooking is called for a node that managers cannot ask. Unless they know of its volumes already,
// they cannot be blamed for starting without them.
func (s *storage) excuseOverlooking(node string) {
	for volume, h := range s.histories {
		if !slices.Contains(h.filledOn, node) {
			continue
		}
		if r := volumes.Get(s.rules.truth(), volume); r == nil || r.State == localvolume.New {
			h.filledOn, h.mayBeNew = nil, true
		}
	}
}

// accepts reports whether a protected writer of a service may start on data.
func (h *history) accepts(service string, data *write) bool {
	var common []*write
	for other, last := range h.last {
		if !h.separate[other] {
			common = append(common, last)
		}
	}
	switch {
	case data.includesAny(h.unprotected[service]):
		return true
	case h.last[service] != nil:
		return data.includes(h.last[service])
	case data.includesAny(h.unprotected[newcomer]):
		return true
	case len(common) > 0:
		return data.includesAny(common)
	case h.decisions == 0 && len(h.wandered) > 0:
		return true // there may be any number of copies, and none was promised
	case len(h.filledOn) > 1:
		return false // a user must choose
	}
	return data.includesAny(h.initial) || (h.mayBeNew && data.newerThan(h.newSince))
}

// checkWrite checks the first write of a task to a volume.
func (s *storage) checkWrite(node string, t *swarmv1.Task, volume string, w *write) {
	a, h, service := s.assignments[t.GetId()], s.history(volume), t.GetServiceAnnotations().GetName()
	if a.sole[volume] {
		s.checkAlone(node, t, volume, w)
	}
	s.checkAloneOnNode(node, t, volume)
	switch {
	case !a.protected[volume]:
		h.unprotected[service], h.wandered[service] = append(h.unprotected[service], w), true
		h.strays[service] = append(h.strays[service], w)
		for _, other := range a.followers[volume] {
			h.unprotected[other] = append(h.unprotected[other], w)
		}
		return
	case a.decisions[volume] != h.decisions && !s.shouldRun(t):
		return // its node has not heard that the data was given up
	case !h.accepts(service, w.previous):
		s.rules.violation("wrong data: %s starts on %s with %v in %s; its last is %v",
			taskName(t), node, w.previous, volume, h.last[service])
	}
	s.counts["starts of protected writers"]++
	r := volumes.Get(s.rules.truth(), volume)
	h.separate[service] = h.wandered[service] && r != nil && r.SeparateCopy(service) != nil
	for other, last := range h.last {
		if !h.separate[service] && !h.separate[other] && w.includes(last) {
			h.last[other] = w
		}
	}
	h.last[service] = w
	delete(h.unprotected, service)
	if !h.separate[service] {
		delete(h.unprotected, newcomer)
	}
}

func (s *storage) shouldRun(t *swarmv1.Task) bool {
	view := s.rules.truth()
	stored := view.Tasks.Get(t.GetId())
	return stored != nil && tasks.Wanted(stored) && !tasks.NodeDown(view.Nodes.Get(t.GetNodeId()))
}

// checkAlone checks that no other task of a sole writer's replica writes to its volume. On other nodes, that
// holds only for protected writers, and until a user gives the data up or lets the service leave it.
func (s *storage) checkAlone(node string, t *swarmv1.Task, volume string, w *write) {
	mine := s.assignments[t.GetId()]
	for id, d := range s.disks {
		for _, other := range d.engine.runs() {
			theirs := s.assignments[other.GetId()]
			sameName := other.GetServiceAnnotations().GetName() == t.GetServiceAnnotations().GetName()
			if theirs == nil || theirs == mine || !sameName || !theirs.sole[volume] {
				continue
			}
			bothProtected := mine.protected[volume] && theirs.protected[volume]
			sameData := mine.decisions[volume] == theirs.decisions[volume] && !s.wasLeftBehind(other, volume, w)
			if id == node || (bothProtected && sameData) {
				s.rules.violation("two writers: %s on %s and %s on %s write to %s",
					taskName(t), node, taskName(other), id, volume)
			}
		}
	}
}

// checkAloneOnNode checks that no other task of a global service writes to the node's copy of a volume.
func (s *storage) checkAloneOnNode(node string, t *swarmv1.Task, volume string) {
	isOfService := func(other *swarmv1.Task) bool {
		isGlobal := other.GetSlot() == 0 && other.GetJobIteration() == nil
		return isGlobal && other.GetServiceAnnotations().GetName() == t.GetServiceAnnotations().GetName()
	}
	if !isOfService(t) {
		return
	}
	s.counts["starts of global writers"]++
	for _, other := range s.disks[node].engine.runs() {
		writes := slices.ContainsFunc(mountsOf(other), func(m mount) bool { return m.writes && m.volume == volume })
		if writes && isOfService(other) && other.GetId() != t.GetId() {
			s.rules.violation("two writers: %s and %s write to %s on %s", taskName(t), taskName(other), volume, node)
		}
	}
}

// wasLeftBehind reports whether the service of t has gone on without it: t should no longer run, and data
// continues what an unprotected task of the service wrote after t got its node, without the writes there.
func (s *storage) wasLeftBehind(t *swarmv1.Task, volume string, data *write) bool {
	left := s.disks[t.GetNodeId()].volumes[volume]
	if s.shouldRun(t) || (left != nil && data.includes(left)) {
		return false
	}
	return slices.ContainsFunc(s.history(volume).strays[t.GetServiceAnnotations().GetName()], func(w *write) bool {
		return w.number > s.assignments[t.GetId()].writes && data.includes(w)
	})
}

// checkInstall checks that a move destroys no data, unless a user has allowed that.
func (s *storage) checkInstall(node, volume string, data *write) {
	old := s.disks[node].volumes[volume]
	if !data.includes(old) && !slices.Contains(s.history(volume).expendable, old) {
		s.rules.violation("destroyed data: a move replaces %v in %s on %s by %v", old, volume, node, data)
	}
}

// onCommit is called for each transaction, with the view after it.
func (s *storage) onCommit(view *store.View, c *store.Commit) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// The scheduler writes a record before the task that claims it.
	for _, e := range c.Events {
		if t, ok := e.Object.(*swarmv1.Task); ok && len(mountsOf(t)) > 0 {
			s.taskChanged = time.Now()
		}
	}
	for _, e := range c.Events {
		switch o := e.Object.(type) {
		case *swarmv1.Config:
			if effect := s.commands[o.GetId()]; effect != nil {
				effect()
			}
		case *swarmv1.Node:
			if e.Action == store.Remove {
				s.onNodeRemoved(view, o.GetId())
			} else if tasks.NodeDown(o) {
				s.excuseOverlooking(o.GetId())
			}
		case *swarmv1.Task:
			if tasks.Occupies(o) && s.assignments[o.GetId()] == nil {
				s.onAssigned(view, o)
			}
		case *swarmv1.Resource:
			old, _ := e.Old.(*swarmv1.Resource)
			s.onRecordChange(localvolume.Decode(old), localvolume.Decode(o))
		}
	}
}

// onRecordChange is called when a record changes or ends. was is nil unless it changes.
func (s *storage) onRecordChange(was, r *localvolume.Record) {
	// Each task that fails before it has a container claims the volume anew.
	followsTask := !r.Created && time.Since(s.taskChanged) < time.Second
	if !followsTask {
		s.recordChanged = time.Now()
	}
	if was != nil && was.Move != nil {
		s.checkMove(was, r)
	}
}

func (s *storage) onAssigned(view *store.View, t *swarmv1.Task) {
	service, mounts := view.Services.Get(t.GetServiceId()), mountsOf(t)
	if len(mounts) == 0 {
		return
	}
	a := &assignment{
		sole: map[string]bool{}, protected: map[string]bool{},
		decisions: map[string]int{}, followers: map[string][]string{}, writes: s.writes,
	}
	for _, m := range mounts {
		a.sole[m.volume] = isSoleWriter(service.GetSpec(), m)
		a.protected[m.volume] = a.sole[m.volume] && !mayLeave(service.GetSpec())
		a.decisions[m.volume] = s.history(m.volume).decisions
		if !a.protected[m.volume] {
			a.followers[m.volume] = followersOf(view, m.volume)
		}
	}
	s.assignments[t.GetId()] = a
}

// newcomer stands for the services that have not written to a volume yet.
const newcomer = ""

// followersOf returns the services that may follow wherever a volume is written to next. There are none while
// a service protects it.
func followersOf(view *store.View, volume string) []string {
	names := []string{newcomer}
	for s := range view.Services.All() {
		for _, m := range mountsOf(&swarmv1.Task{Spec: s.GetSpec().GetTask(), Slot: 1}) {
			if m.volume == volume && isSoleWriter(s.GetSpec(), m) && !mayLeave(s.GetSpec()) {
				return nil
			}
		}
		names = append(names, s.GetSpec().GetAnnotations().GetName())
	}
	return names
}

func isSoleWriter(s *swarmv1.ServiceSpec, m mount) bool {
	one := s.GetReplicated() != nil && s.GetReplicated().GetReplicas() <= 1
	if job := s.GetReplicatedJob(); job != nil {
		one = job.GetTotalCompletions() <= 1
	}
	scales := s.GetAnnotations().GetLabels()[skeplabel.Autoscale] != ""
	return m.writes && (m.perSlot || (one && !scales))
}

func mayLeave(s *swarmv1.ServiceSpec) bool {
	return s.GetAnnotations().GetLabels()[skeplabel.VolumePolicy] == string(skeplabel.VolumeLeave)
}

// checkMove checks a change of a record that had a move. When the move ends, one copy is current and has
// every write.
func (s *storage) checkMove(was, r *localvolume.Record) {
	from, to, h := was.Node.ID, was.Move.To.ID, s.history(was.Name)
	if r.Move != nil {
		if r.Move.Replace {
			h.expendable = append(h.expendable, s.disks[to].volumes[r.Name])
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
	if has, all := s.disks[current].volumes[r.Name], s.disks[from].volumes[r.Name]; has != all {
		s.rules.violation("bad move: %s has %v on %s, and had %v on %s", r.Name, has, current, all, from)
	}
}

// decide is called when a user gives up the current copy of a volume, which has the record r.
func (s *storage) decide(r *localvolume.Record) {
	h := s.history(r.Name)
	h.decisions++
	h.initial, h.filledOn, h.mayBeNew, h.newSince = nil, nil, true, s.writes
	maps.DeleteFunc(h.last, func(service string, _ *write) bool { return r.SeparateCopy(service) == nil })
	for service := range h.last {
		h.separate[service] = true // other services follow the user's decision
	}
	if d := s.disks[r.Node.ID]; d != nil {
		for service, writes := range h.unprotected {
			h.unprotected[service] = slices.DeleteFunc(writes, d.volumes[r.Name].includes)
		}
	}
}

// choose is called when a user makes the copy on a node the current one.
func (s *storage) choose(r *localvolume.Record, node string) {
	s.decide(r)
	h := s.history(r.Name)
	h.initial, h.mayBeNew = []*write{s.disks[node].volumes[r.Name]}, false
}

// onNodeRemoved gives up the data that the swarm has on a node.
func (s *storage) onNodeRemoved(view *store.View, node string) {
	for volume, h := range s.histories {
		r := volumes.Get(view, volume)
		if r != nil && r.Node.ID == node {
			s.decide(r)
			continue
		}
		if slices.Contains(h.filledOn, node) {
			h.filledOn, h.mayBeNew = nil, true
		}
		for service := range h.last {
			if r != nil && r.SeparateCopy(service) != nil && r.SeparateCopy(service).Node.ID == node {
				delete(h.last, service)
			}
		}
	}
}
