package scheduler

import (
	"cmp"
	"errors"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/startorder"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// pinnedGroups selects the groups with a preassigned node or with local volumes, and otherGroups the rest.
func pinnedGroups(g *group) bool { return g.key.node != "" || g.hasVolumes() }
func otherGroups(g *group) bool  { return !pinnedGroups(g) }

// placeTasks chooses nodes for the tasks of the selected groups, oldest group first.
func (cs *clusterState) placeTasks(r *round, selected func(*group) bool) {
	for _, g := range cs.groupOrder {
		switch {
		case !selected(g):
		case g.key.successor != "":
			cs.visit(g.first(), func() { cs.withOwnRoom(r, g, func() { cs.placeSuccessor(r, g) }) })
		default:
			cs.visit(g.first(), func() { cs.withOwnRoom(r, g, func() { cs.placeGroup(r, g) }) })
		}
	}
}

// placeGroup places as many tasks of g as may start and fit, and records why the others must wait.
func (cs *clusterState) placeGroup(r *round, g *group) {
	reason, recheck := startorder.TaskReason(r.view, r.view.Services.Get(g.key.service), g.first(), r.now, cs.confirmed)
	r.recheckAt(recheck)
	reason = cmp.Or(reason, r.awaitedReports[g.key.service])
	if reason.Text == "" && g.networkError != nil && r.now.Before(g.retryAt) {
		reason = networkWait(g.networkError)
		r.recheckAt(g.retryAt)
	}
	if reason.Text != "" {
		g.resetAnswers()
		r.report(g, reason)
		return
	}
	if g.requirements == nil {
		g.requirements, g.needsNetwork = cs.requirementsOf(r.view, g.first())
	}
	if g.hasVolumes() {
		cs.placeWithVolumes(r, g)
	} else {
		cs.placeWithoutVolumes(r, g)
	}
}

// networkWait returns the wait of a task after an error of Network.Attach.
func networkWait(err error) extension.Wait {
	known, _ := errors.AsType[extension.Wait](err)
	cause := cmp.Or(known.Cause, &swarmv1.Cause{Kind: swarmv1.Cause_NETWORK_FAILED})
	return extension.Wait{Text: err.Error(), Cause: cause}
}

// placeWithoutVolumes places tasks by their requirements alone. If no node fit in the last round, it checks only
// the nodes that have changed since.
func (cs *clusterState) placeWithoutVolumes(r *round, g *group) {
	count := g.waiting
	if g.networkError != nil {
		count = 1 // address allocation failed last time, so probe with a single task
	}
	var places []nodeset.Placement
	if g.noNodeFits {
		changed := r.changedFor(g)
		g.nodeChanges += len(changed)
		places = cs.reserveAmong(r, g, count, changed)
	} else {
		places = cs.reserve(r, g, count)
	}
	rest := r.assign(g, places)
	if len(places) == count {
		g.noNodeFits = false
		return
	}
	if !g.noNodeFits || g.refusal.MayBeOutdated(g.nodeChanges) {
		g.refusal, g.nodeChanges = cs.explain(g), 0
	}
	g.noNodeFits, g.networkError = true, nil
	r.reportFrom(g, rest, waitOf(g, g.refusal), g.refusal.Matches)
}

// changedFor returns the IDs of the changed nodes that matter to g.
func (r *round) changedFor(g *group) []string {
	if g.key.node == "" {
		return r.changed
	}
	if r.changedSet == nil {
		r.changedSet = make(map[string]bool, len(r.changed))
		for _, id := range r.changed {
			r.changedSet[id] = true
		}
	}
	if r.changedSet[g.key.node] {
		return []string{g.key.node}
	}
	return nil
}

// reserve reserves resources for up to count tasks of g: on their preassigned node, or else on the best nodes in
// among. An empty among means all nodes.
func (cs *clusterState) reserve(r *round, g *group, count int, among ...string) (places []nodeset.Placement) {
	if g.key.node == "" {
		return cs.reserveAroundSpare(r, g, count, among)
	}
	for range count {
		at, ok := cs.nodes.PlaceOn(g.requirements, g.key.node)
		if !ok {
			break
		}
		places = append(places, at)
	}
	return places
}

// reserveAnywhere is reserve for tasks without a preassigned node.
func (cs *clusterState) reserveAnywhere(r *round, g *group, count int, among []string) (places []nodeset.Placement) {
	if len(among) != 1 && competes(g.first()) {
		places = cs.reserveAroundHomes(r, g, count, among)
	}
	if len(places) < count {
		places = append(places, cs.nodes.Place(g.requirements, count-len(places), r.now, among...)...)
	}
	return places
}

// reserveAmong is like reserve, but an empty among means no node. It is cheap if none of the nodes fits.
func (cs *clusterState) reserveAmong(r *round, g *group, count int, among []string) []nodeset.Placement {
	if !slices.ContainsFunc(among, func(id string) bool { return cs.nodes.Fits(g.requirements, id) }) {
		return nil
	}
	return cs.reserve(r, g, count, among...)
}

// explain returns why the nodes cannot run the tasks of g. Without a preassigned node, it checks every node.
func (cs *clusterState) explain(g *group) nodeset.Refusal {
	if g.key.node != "" {
		return cs.nodes.ExplainOn(g.requirements, g.key.node)
	}
	if g.keptOut != nil {
		return *g.keptOut
	}
	return cs.nodes.Explain(g.requirements)
}

// requirementsOf returns what t requires of a node, and whether t needs addresses or published ports.
func (cs *clusterState) requirementsOf(view *store.View, t *swarmv1.Task) (_ *nodeset.Group, needsNetwork bool) {
	drivers := tasks.NetworkDrivers(t, view.Services.Get(t.GetServiceId()), view.Networks.Find)
	key := specKeyOf(t)
	if cs.requirements[key] == nil {
		cs.requirements[key] = nodeset.NewGroup(t, drivers, cs.strategy)
	}
	return cs.requirements[key], len(drivers) > 0 || len(t.GetEndpoint().GetSpec().GetPorts()) > 0
}
