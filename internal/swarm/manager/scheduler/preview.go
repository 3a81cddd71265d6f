package scheduler

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/tasksite"
	"github.com/skep/skep/internal/swarm/model/fit"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Preview answers questions about placement without writing to the store. It begins with the state that a new leader
// would build, so every manager gives the same answer. Its methods change that state: use a Preview for one request.
type Preview struct {
	cs    *clusterState
	round *round
}

// Preview returns a Preview of a view. The Scheduler need not run, and needs no Store or Network.
func (s *Scheduler) Preview(view *store.View, now time.Time) Preview {
	cs := newClusterState(view, s.strategy, now, nil)
	cs.volumeSettings = s.volumes
	cs.confirmed = s.confirmed
	held, _ := s.others.Held()
	cs.setNonTaskClaims(held)
	return Preview{cs, cs.beginRound(view, now)}
}

// groupOf returns a group with t as its only task.
func (p Preview) groupOf(s *swarmv1.Service, t *swarmv1.Task) *group {
	g := &group{key: p.cs.keyOf(t), tasks: []*swarmv1.Task{t}}
	g.requirements, _ = p.cs.requirementsOf(p.round.view, t)
	g.site = new(tasksite.SiteFor(p.round.view, p.cs.volumeSettings, s, t))
	g.site.Unknown = false // the nodes are asked for a new volume only when its task exists
	return g
}

// Fit returns the room and the lacks of each node for a task of s that waits for a node, and nil for other tasks.
// If the task has a preassigned node, the result has only that node.
func (p Preview) Fit(s *swarmv1.Service, t *swarmv1.Task) (all []fit.Node) {
	if !needsNode(t) {
		return nil
	}
	g := p.groupOf(s, t)
	nodes := p.cs.nodes
	p.cs.withoutPredecessor(g, func() {
		defer nodes.Undo(g.requirements, p.cs.reserveForFirstReplica(p.round, g)...)
		for n := range p.round.view.Nodes.All() {
			id := n.GetId()
			if g.key.node != "" && g.key.node != id {
				continue
			}
			node := fit.Node{ID: id, Name: p.nameOf(id), Lacks: append(nodes.Lacks(g.requirements, id), p.siteLacks(g, id)...)}
			if len(node.Lacks) == 0 {
				places := p.cs.reserve(p.round, g, fit.MaxRoom, id)
				nodes.Undo(g.requirements, places...)
				node.Room = len(places)
				if len(places) == 0 {
					node.Lacks = []fit.Lack{{Kind: fit.Other, Needs: "room that no failover needs", Has: "none"}}
				}
			}
			all = append(all, node)
		}
	})
	return all
}

// FitAnother is Fit for the task that s would get with one more replica.
func (p Preview) FitAnother(s *swarmv1.Service) []fit.Node {
	s = proto.CloneOf(s)
	mode := cmp.Or(s.GetSpec().GetReplicated(), &swarmv1.ReplicatedService{})
	mode.Replicas++
	return p.Fit(s, tasks.New(p.round.view.Cluster(), s, mode.Replicas, "", p.round.now))
}

// siteLacks describes why reserveAtSite would not choose a node, even if the task of g fits there.
func (p Preview) siteLacks(g *group, nodeID string) []fit.Lack {
	lack := func(needs, has string) []fit.Lack { return []fit.Lack{{Kind: fit.Other, Needs: needs, Has: has}} }
	site := g.site
	machine := p.cs.machineOf(p.round.view, g)
	switch {
	case machine != "" && machine != nodeID:
		return lack("the address at which clients reach it", "it is that of "+p.nameOf(machine))
	case site.Wait.Text != "":
		return lack("its data", "not available now")
	case site.Required && site.Node != nodeID:
		return lack("the data of "+site.Record.Name, "it is on "+p.nameOf(site.Node))
	case site.Apart != nil:
		return lack("the data of "+site.Apart.Name, "it is on "+site.Apart.Node.String())
	case site.Excludes(nodeID) != nil:
		return lack("the data of "+site.Excludes(nodeID).Name, "no copy that it may use")
	case site.Node != nodeID && site.Allows(site.Node) && p.cs.waitsForRoom(g):
		return lack("its data", "it is on "+p.nameOf(site.Node))
	}
	return nil
}

func (p Preview) nameOf(nodeID string) string {
	return cmp.Or(localvolume.NodeOf(p.round.view.Nodes.Get(nodeID)).String(), "a removed node")
}

// WaitingWith returns how many tasks of s would find no node if they had other reservations.
func (p Preview) WaitingWith(s *swarmv1.Service, nanoCPUs, memory int64) (waiting int) {
	spec := proto.CloneOf(s.GetSpec().GetTask())
	spec.Resources = &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{
		NanoCpus: nanoCPUs, MemoryBytes: memory, Generic: spec.GetResources().GetReservations().GetGeneric(),
	}}
	var current []*swarmv1.Task
	for t := range p.round.view.Tasks.ByService(s.GetId()) {
		if tasks.Active(t) && p.cs.successions[t.GetId()] == nil {
			current = append(current, t)
		}
	}
	for t := range p.round.view.Tasks.ByService(s.GetId()) {
		p.cs.onTaskChange(t, nil, p.round.now)
	}
	// The first replica may be the only one that needs the home of a volume.
	slices.SortFunc(current, func(a, b *swarmv1.Task) int { return cmp.Compare(a.GetSlot(), b.GetSlot()) })
	for _, t := range current {
		if !p.placeAgain(t, spec, "") {
			waiting++
		}
	}
	return waiting
}

// Relocate reserves another node for a replica, as if its node were drained and its data could move along. It reports
// whether there is such a node. The replacement has the present spec of the service, which may be newer than that of t.
func (p Preview) Relocate(t *swarmv1.Task) bool {
	p.cs.nodes.Remove(t.GetNodeId())
	return p.placeAgain(t, p.round.view.Services.Get(t.GetServiceId()).GetSpec().GetTask(), t.GetNodeId())
}

// placeAgain reserves a node for a copy of t with the given spec, and reports whether there is one. Neither data nor
// an address binds the copy to the node drained, which may be "".
func (p Preview) placeAgain(t *swarmv1.Task, spec *swarmv1.TaskSpec, drained string) bool {
	s := p.round.view.Services.Get(t.GetServiceId())
	next := store.Copy(t)
	next.Spec = spec
	if !tasks.IsGlobal(s) {
		next.NodeId = ""
	}
	g := p.groupOf(s, next)
	g.site.Node = cmp.Or(g.site.Node, drained) // machineOf ignores a task with a node in its site
	g.site.Required = g.site.Required && g.site.Node != drained
	return len(p.cs.reserveAtSite(p.round, g)) > 0
}
