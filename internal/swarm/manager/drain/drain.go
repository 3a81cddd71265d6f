// Package drain reads from the store what would block the drain of a node, and how far a drain has come. It changes
// nothing: the orchestrator's reconciler has the rules by which tasks leave.
package drain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/startorder"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Path is the route of drains. A GET of Path/ID returns the Status of a node. A POST of Path drains the node that
// gets the request, because its machine shuts down.
const Path = "/skep/drain"

// Status describes the drain of a node, in sentences for users.
type Status struct {
	// Drained is set if the node's availability is drain.
	Drained bool
	// Quorum, unless empty, says that the managers would have no majority without the node.
	Quorum string
	// Immovable has the data that a drain could not move. It is filled only on request, because nodes measure for it.
	Immovable []string
	// Moving has all that is under way.
	Moving []string
	// Blocked has the replicas with data that was to move, and does not.
	Blocked []string
	// Left has the replicas that wait for the node's return, and the data that stays on it.
	Left []string
}

// Replicas returns the tasks of replicated services and jobs on a node that have not ended.
func Replicas(v *store.View, nodeID string) []*swarmv1.Task {
	return slices.DeleteFunc(occupants(v, nodeID), func(t *swarmv1.Task) bool {
		return tasks.IsGlobal(v.Services.Get(t.GetServiceId()))
	})
}

func occupants(v *store.View, nodeID string) []*swarmv1.Task {
	return slices.DeleteFunc(slices.Collect(v.Tasks.ByNode(nodeID)), func(t *swarmv1.Task) bool {
		return !tasks.Occupies(t) || t.GetSpec().GetAttachment() != nil || tasks.NodeDown(v.Nodes.Get(nodeID))
	})
}

// HasMovingReplicas reports whether a drained node has a replica that another node is to take, with its data if it has
// any. The other replicas can only stop.
func HasMovingReplicas(v *store.View, n *swarmv1.Node) bool {
	return slices.ContainsFunc(Replicas(v, n.GetId()), func(t *swarmv1.Task) bool {
		next := replacement(v, t)
		return !startorder.Stranded(v, next) || isBlocked(n, next)
	})
}

// replacement returns the newest task in the slot of a replica, or nil if that is t itself.
func replacement(v *store.View, t *swarmv1.Task) (next *swarmv1.Task) {
	for other := range v.Tasks.BySlot(t.GetServiceId(), t.GetSlot()) {
		if other.GetMeta().GetCreatedAt().AsTime().After(cmp.Or(next, t).GetMeta().GetCreatedAt().AsTime()) {
			next = other
		}
	}
	return next
}

// Progress returns the status of a node, without the results of Quorum and Immovable.
func Progress(v *store.View, n *swarmv1.Node) *Status {
	s := &Status{Drained: n.GetSpec().GetAvailability() == swarmv1.NodeSpec_DRAIN}
	replicas := Replicas(v, n.GetId())
	for t := range v.Tasks.All() {
		// An update may have created the replacement before the drain began.
		notes := extension.NotesOf(t)
		isAwaited := slices.Contains(replicas, v.Tasks.Get(cmp.Or(notes.Succeeds, notes.Replaces)))
		if (isAwaited || notes.DrainedNode == n.GetId()) && tasks.Active(t) && t.GetNodeId() != n.GetId() {
			s.addReplacement(v, n, t)
		}
	}
	for _, t := range replicas {
		switch next := replacement(v, t); {
		case !tasks.Wanted(t):
			s.Moving = append(s.Moving, nameOf(t)+" stops")
		case tasks.EndedItself(next):
			s.Moving = append(s.Moving, nameOf(t)+" runs on, because its replacement has failed: "+next.GetStatus().GetErr())
		case next == nil || !tasks.Active(next):
			s.Moving = append(s.Moving, nameOf(t)+" runs on until the other replicas are ready")
		case len(s.Blocked) == 0 && len(s.Moving) == 0:
			s.Moving = append(s.Moving, nameOf(t)+" is about to stop")
		}
	}
	if len(replicas) == 0 && len(occupants(v, n.GetId())) > 0 {
		s.Moving = append(s.Moving, "global services stop")
	}
	for r := range volumes.All(v) {
		switch {
		case r.Move != nil && (r.Node.ID == n.GetId() || r.Move.To.ID == n.GetId()):
			tenths := min(10, 10*r.Move.Copied/max(r.Move.Size, 1))
			s.Moving = append(s.Moving, fmt.Sprintf("volume %s moves to %s: %d%%", r.Name, r.Move.To, 10*tenths))
		case r.Node.ID == n.GetId():
			s.Left = append(s.Left, fmt.Sprintf("the data of %s stays on %s", r.Name, r.Node))
		}
	}
	return s
}

// addReplacement describes a task that replaces a replica of node n.
func (s *Status) addReplacement(v *store.View, n *swarmv1.Node, t *swarmv1.Task) {
	status, name := t.GetStatus(), nameOf(t)
	withError := strings.TrimSuffix(": "+status.GetErr(), ": ")
	switch {
	case isBlocked(n, t):
		s.Blocked = append(s.Blocked, name+withError)
	case startorder.Stranded(v, t):
		s.Left = append(s.Left, name+" does not run"+withError)
	case !tasks.WasAssigned(t):
		s.Moving = append(s.Moving, name+" has no new node yet"+withError)
	case !tasks.Running(t) || tasks.OwesReadiness(t):
		target := v.Nodes.Get(t.GetNodeId()).GetDescription().GetHostname()
		s.Moving = append(s.Moving, name+" moves to "+target+withError)
	case status.GetErr() != "": // a notice, such as that of a directory that was left behind
		s.Left = append(s.Left, name+withError)
	}
}

func isBlocked(n *swarmv1.Node, next *swarmv1.Task) bool {
	return extension.LacksVolume(next.GetStatus()) && !tasks.NodeKeepsData(n)
}

func nameOf(t *swarmv1.Task) string {
	return fmt.Sprintf("%s.%d", t.GetServiceAnnotations().GetName(), t.GetSlot())
}
