package scheduler

import (
	"maps"
	"slices"

	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file keeps the room that failovers would need while their homes are up. A node keeps as much as the standbys of any one
// home need there, because the promise covers the loss of one machine.
//
// A further replica does not take that room, and waits. A task that replaces another one takes it if it fits nowhere else,
// and so does the first replica of a service: the safeguard must not cause an outage. The forecast then reports the lack.

// spareRoom is the room that one node keeps.
type spareRoom struct {
	nodeID     string
	allocation nodeset.Allocation
}

// spareOf returns the room that the nodes keep in a round, which it computes on first use.
func (cs *clusterState) spareOf(r *round) []spareRoom {
	if r.hasSpare {
		return r.spare
	}
	r.hasSpare = true
	byHome := map[string][]*datagroup.Demand{}
	for _, d := range r.demands() {
		isFailingOver := d.Lease.IsRevoked() || tasks.NodeDown(r.view.Nodes.Get(d.Lease.Home.ID))
		if !isFailingOver && slices.ContainsFunc(d.Replicas, competes) {
			byHome[d.Lease.Home.ID] = append(byHome[d.Lease.Home.ID], d)
		}
	}
	most := map[string]nodeset.Allocation{}
	for _, home := range slices.Sorted(maps.Keys(byHome)) {
		for id, sum := range cs.roomOfDemands(r.view, byHome[home]) {
			most[id] = nodeset.Allocation{
				CPU: max(most[id].CPU, sum.CPU), Memory: max(most[id].Memory, sum.Memory),
				Ports: slices.Concat(most[id].Ports, sum.Ports), Generic: slices.Concat(most[id].Generic, sum.Generic),
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(most)) {
		r.spare = append(r.spare, spareRoom{id, most[id]})
	}
	return r.spare
}

// roomOfDemands returns what some demands take together, by the ID of the node. It leaves out the demands that do not fit.
func (cs *clusterState) roomOfDemands(view *store.View, demands []*datagroup.Demand) map[string]nodeset.Allocation {
	sums := map[string]nodeset.Allocation{}
	for _, d := range demands {
		taken, _ := d.Reserve(view, cs.nodes) // the forecast reports a demand that does not fit
		defer datagroup.Release(cs.nodes, taken...)
		for _, room := range taken {
			own := nodeset.AllocationOf(room.Task)
			sum := sums[d.NodeID]
			sum.CPU += own.CPU
			sum.Memory += own.Memory
			sum.Ports = append(sum.Ports, own.Ports...)
			sum.Generic = append(sum.Generic, room.Placement.Generic...)
			sums[d.NodeID] = sum
		}
	}
	return sums
}

// besideSpare calls f while the room that the nodes keep is taken.
func (cs *clusterState) besideSpare(r *round, f func()) {
	spare := cs.spareOf(r)
	for _, room := range spare {
		cs.nodes.Allocate(room.nodeID, room.allocation)
	}
	f()
	for _, room := range spare {
		cs.nodes.Release(room.nodeID, room.allocation)
	}
}

// reserveAroundSpare is reserveAnywhere by the rule of this file.
func (cs *clusterState) reserveAroundSpare(r *round, g *group, count int, among []string) (places []nodeset.Placement) {
	g.keptOut = nil
	if !competes(g.first()) || len(cs.spareOf(r)) == 0 {
		return cs.reserveAnywhere(r, g, count, among)
	}
	cs.besideSpare(r, func() { places = cs.reserveAnywhere(r, g, count, among) })
	if allowed := min(count, urgentTasks(r.view, g)) - len(places); allowed > 0 {
		places = append(places, cs.reserveAnywhere(r, g, allowed, among)...)
	}
	if len(places) < count && cs.fitsAnywhere(r.view, g) {
		cs.besideSpare(r, func() { g.keptOut = new(cs.nodes.Explain(g.requirements)) })
	}
	return places
}

// urgentTasks returns how many tasks of g may take the room that the nodes keep.
func urgentTasks(view *store.View, g *group) (count int) {
	for _, t := range g.tasks {
		if t != nil && (replacedBy(t) != "" || records.LastStarted(view, t, "") != nil) {
			count++
		}
	}
	isDown := func(id string) bool { return tasks.NodeDown(view.Nodes.Get(id)) }
	if count == 0 && !runsElsewhere(view, view.Services.Get(g.key.service), isDown) {
		return 1
	}
	return count
}

// waitOf returns the wait of the tasks of g after a refusal.
func waitOf(g *group, refusal nodeset.Refusal) extension.Wait {
	wait := refusal.Wait()
	if g.keptOut != nil {
		wait.Text += "; the remaining room is kept for failovers"
	}
	return wait
}
