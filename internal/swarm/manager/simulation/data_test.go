package simulation

import (
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file checks what tasks find in their volumes: rules 1 and 2 of the package's documentation. The storage's mu is
// held in all methods of storage except onCommit.

// expectations has what the invariants remember about volumes.
type expectations struct {
	homes       map[string]*home       // by volume
	assignments map[string]*assignment // by task ID, for tasks with volumes
	// commands has the effects of users' commands, by the ID of a config that the same transaction creates.
	commands      map[string]func()
	recordChanged time.Time
	taskChanged   time.Time      // of a task with volumes
	counts        map[string]int // of events that show what the simulation has covered
}

// The counts that each run of many lives must have.
const (
	readerStarts  = "starts of readers at a home"
	firstStarts   = "starts of the first of several replicas at a home"
	refusedStarts = "tasks that a node has refused a volume"
)

func newExpectations() expectations {
	return expectations{
		homes: map[string]*home{}, assignments: map[string]*assignment{},
		commands: map[string]func(){}, counts: map[string]int{},
	}
}

// assignment is what a task was promised when it got its node.
type assignment struct {
	promises map[string]promise // by volume
	task     *swarmv1.Task
	leaves   bool // its service has had the policy leave since
	started  bool
	ended    time.Time
}

// promise is an assignment's part for one volume.
type promise struct {
	bound    bool // the task must run at the home
	sole     bool // no other task of the service writes to the volume
	hasToken bool // the managers knew the token
	perNode  bool // the volume had several copies and no writer
	epoch    int  // of the home
}

// onCommit is called for each transaction, with the view after it.
func (s *storage) onCommit(view *store.View, c *store.Commit) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var assigned []*swarmv1.Task
	for _, e := range c.Events {
		switch o := e.Object.(type) {
		case *swarmv1.Config:
			if effect := s.commands[o.GetId()]; effect != nil {
				effect()
			}
		case *swarmv1.Node:
			if e.Action == store.Remove || tasks.NodeDown(o) {
				for _, h := range s.homes {
					delete(h.findable, o.GetId())
				}
			}
		case *swarmv1.Task:
			if len(mountsOf(o)) == 0 {
				continue
			}
			s.taskChanged = time.Now()
			switch a := s.assignments[o.GetId()]; {
			case a == nil && tasks.Occupies(o):
				assigned = append(assigned, o)
			case a != nil && a.ended.IsZero() && (e.Action == store.Remove || tasks.Ended(o)):
				a.ended = time.Now()
			}
		case *swarmv1.Service:
			for t := range view.Tasks.ByService(o.GetId()) {
				if a := s.assignments[t.GetId()]; a != nil && mayLeave(o.GetSpec()) {
					a.leaves = true
				}
			}
		}
	}
	var changes []recordChange
	for _, e := range c.Events {
		if o, _ := e.Object.(*swarmv1.Resource); localvolume.IsRecord(o) {
			old, _ := e.Old.(*swarmv1.Resource)
			changes = addChange(changes, recordChange{e.Action, localvolume.Decode(old), localvolume.Decode(o)})
		}
	}
	s.checkFailovers(changes)
	for _, change := range changes {
		s.onRecordChange(change.action, change.was, change.now)
	}
	if len(changes) > 0 && s.site == nil { // a site also gets new data while its home is away
		s.checkStacks(view)
	}
	for _, t := range assigned {
		s.onAssigned(view, t)
	}
}

func (s *storage) onAssigned(view *store.View, t *swarmv1.Task) {
	spec := view.Services.Get(t.GetServiceId()).GetSpec()
	a := &assignment{promises: map[string]promise{}, task: t, leaves: mayLeave(spec)}
	for _, m := range mountsOf(t) {
		r := records.Get(view, m.volume)
		if m.target != "" && r == nil {
			continue // an anonymous volume gets its home when its node reports it
		}
		a.promises[m.volume] = promise{
			bound: belongsAtHome(spec, t, m) && !mayLeave(spec), sole: isSoleWriter(spec, m) && !allowsOverlap(spec, m),
			hasToken: r != nil && r.Token != "", perNode: r != nil && r.PerNode, epoch: s.home(m.volume).epoch,
		}
	}
	s.assignments[t.GetId()] = a
}

// belongsAtHome reports whether rule 2 binds a task of a service. spec is nil if that was removed.
func belongsAtHome(spec *swarmv1.ServiceSpec, t *swarmv1.Task, m mount) bool {
	isFirst := t.GetSlot() == 0 || (t.GetSlot() == 1 && spec.GetReplicated() != nil)
	shares := skeplabel.SharesData(spec.GetAnnotations())
	return spec != nil && !global(t) && (!m.writes || isFirst || shares || isSoleWriter(spec, m))
}

// isPromised reports whether a task was bound to the present home of a volume. A task that was bound to an earlier one
// may start before its node hears of the change; unfinishedVolumes checks that it stops.
func (s *storage) isPromised(t *swarmv1.Task, volume string) bool {
	a := s.assignments[t.GetId()]
	return a != nil && a.promises[volume].bound && a.promises[volume].epoch == s.home(volume).epoch
}

// checkStart checks what a container finds in a volume.
func (s *storage) checkStart(node string, t *swarmv1.Task, m mount) {
	h, found := s.home(m.volume), s.copyOn(node, m.volume)
	switch {
	case !s.isPromised(t, m.volume):
	case h.node == "" && !m.writes && found.data != nil: // of several copies, only writers need a choice
	case h.node == "" && !m.writes && h.disturbed && s.assignments[t.GetId()].promises[m.volume].perNode:
		// Such copies have no tokens, so a reader can get one that was made again since the nodes were asked.
	case !s.isHome(node, m.volume):
		s.rules.violation("rule 2: %s starts on %s, and the home of %s is %q", taskName(t), node, m.volume, h.node)
	case !found.data.includes(h.data):
		s.rules.violation("rule 1: %s starts with %v in %s, which had %v", taskName(t), found.data, m.volume, h.data)
	case m.writes && found.writer != "" && h.awaitsWriter:
		s.rules.violation("rule 4: %s starts while %s writes to %s", taskName(t), found.writer, m.volume)
	case !m.writes:
		s.counts[readerStarts]++
	case s.assignments[t.GetId()].promises[m.volume].sole:
		s.counts["starts of sole writers at a home"]++
	default:
		s.counts[firstStarts]++
	}
}

// onWrite is called for the write of a task to a volume.
func (s *storage) onWrite(node string, t *swarmv1.Task, volume string, w *write) {
	s.checkAlone(node, t, volume)
	s.checkAloneOnNode(node, t, volume)
	switch h := s.home(volume); {
	case s.isPromised(t, volume):
		h.data = w
	case s.isHome(node, volume):
		h.awaitsWriter = false
	}
}

// checkAlone checks that no other task of a sole writer's replica writes to the same copy.
func (s *storage) checkAlone(node string, t *swarmv1.Task, volume string) {
	mine := s.assignments[t.GetId()]
	for _, other := range s.disks[node].engine.runs() {
		theirs := s.assignments[other.GetId()]
		sameName := other.GetServiceAnnotations().GetName() == t.GetServiceAnnotations().GetName()
		if theirs == nil || theirs == mine || !sameName {
			continue
		}
		if mine.promises[volume].sole && theirs.promises[volume].sole {
			s.rules.violation("two writers: %s and %s write to %s on %s", taskName(t), taskName(other), volume, node)
		}
	}
}

// checkAloneOnNode checks that no other task of a global service writes to the node's copy of a volume.
func (s *storage) checkAloneOnNode(node string, t *swarmv1.Task, volume string) {
	isOfService := func(other *swarmv1.Task) bool {
		isGlobal := other.GetSlot() == 0 && other.GetJobIteration() == nil
		return isGlobal && other.GetServiceAnnotations().GetName() == t.GetServiceAnnotations().GetName()
	}
	if !isOfService(t) || skeplabel.SharesData(t.GetServiceAnnotations()) {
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

func isSoleWriter(s *swarmv1.ServiceSpec, m mount) bool {
	one := s.GetReplicated() != nil && s.GetReplicated().GetReplicas() <= 1
	if job := s.GetReplicatedJob(); job != nil {
		one = job.GetTotalCompletions() <= 1
	}
	scales := s.GetAnnotations().GetLabels()[skeplabel.Autoscale] != ""
	return m.writes && (m.perSlot || (one && !scales))
}

// allowsOverlap reports whether a service allows its old and its new task to write to a volume together.
func allowsOverlap(s *swarmv1.ServiceSpec, m mount) bool {
	return skeplabel.SharesData(s.GetAnnotations()) && !m.perSlot
}

func mayLeave(s *swarmv1.ServiceSpec) bool {
	return s.GetAnnotations().GetLabels()[skeplabel.VolumePolicy] == string(skeplabel.VolumeLeave)
}
