package scheduler

import (
	"cmp"
	"errors"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/lists"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// This file chooses the homes for the data of imports and restores, and the nodes of standbys, with the plan and the ranks of home.go.

// PlaceLoads returns the node for each load of a handover, or the reason why it can have none. A load that has a node keeps
// it, and gets only the reason. The services of h take the place of all services of its stacks.
//
// A node must be able to run one replica of each service that needs the load. One that can run all of them is preferred.
func (s *Scheduler) PlaceLoads(view *store.View, h *localvolume.Handover, now time.Time) (nodes []localvolume.Node, problems []error) {
	loads := bundlesOf(view, h)
	var least []*datagroup.Bundle
	for _, b := range loads {
		least = append(least, b.WithOneReplica())
	}
	for _, bundles := range [][]*datagroup.Bundle{loads, least} {
		nodes, problems = s.Preview(view, now).placeLoads(h.Stacks, bundles)
		if errors.Join(problems...) == nil {
			break
		}
	}
	return nodes, problems
}

// CheckLoads returns an error if a load of a handover has a node on which its services could not run.
func (s *Scheduler) CheckLoads(view *store.View, h *localvolume.Handover) error {
	_, problems := s.PlaceLoads(view, h, time.Now())
	return errors.Join(problems...)
}

// ChooseStandby returns the option on the node that would be the best home for the data of a protection.
func (s *Scheduler) ChooseStandby(view *store.View, p *datagroup.Protection, options []*localvolume.Standby, now time.Time) *localvolume.Standby {
	if len(options) < 2 {
		return cmp.Or(options...)
	}
	nodes, _ := s.Preview(view, now).placeLoads(nil, []*datagroup.Bundle{p.Bundle(options)}) // each option has room for the replicas
	return options[slices.IndexFunc(options, func(o *localvolume.Standby) bool { return o.Node.ID == nodes[0].ID })]
}

// bundlesOf returns a bundle for each load.
func bundlesOf(view *store.View, h *localvolume.Handover) (all []*datagroup.Bundle) {
	services := slices.DeleteFunc(slices.Collect(view.Services.All()), func(s *swarmv1.Service) bool {
		return slices.Contains(h.Stacks, records.StackOf(s))
	})
	for _, s := range h.NewServices() {
		planned := &swarmv1.Service{Id: "planned-" + records.NameOf(s), Spec: s.GetSpec(), AnonymousVolumes: s.GetAnonymousVolumes()}
		services = append(services, planned)
	}
	loadsByStack := map[string]int{}
	for _, l := range h.Loads {
		loadsByStack[l.Stack]++
	}
	for _, l := range h.Loads {
		b := datagroup.BundleOf(view, l, services)
		if loadsByStack[l.Stack] > 1 { // these were apart, as the replicas of a database are
			b.Stack = ""
		}
		if h.Kind == localvolume.ImportMove && isHomeOfAll(view, l) { // its services neither change nor move
			b = b.WithoutReplicas()
		}
		all = append(all, b)
	}
	return all
}

// isHomeOfAll reports whether the node of a load has the current data of all its volumes.
func isHomeOfAll(view *store.View, l localvolume.Load) bool {
	isElsewhere := func(name string) bool { return records.GetOrNew(view, name).Node.ID != l.Node.ID }
	return l.Node.ID != "" && !slices.ContainsFunc(l.Names, isElsewhere)
}

// placeLoads is PlaceLoads for the bundles of the loads. The services and the data of the replaced stacks take no room.
func (p Preview) placeLoads(replaced []string, loads []*datagroup.Bundle) (nodes []localvolume.Node, problems []error) {
	view := p.round.view
	for _, stack := range replaced {
		for _, s := range records.ServicesOf(view, stack) {
			for t := range view.Tasks.ByService(s.GetId()) {
				p.cs.onTaskChange(t, nil, p.round.now)
			}
		}
	}
	// The other data counts for the spread of stacks. Its replicas that do not run take no room from data that may be in use.
	var bundles []*datagroup.Bundle
	for _, b := range datagroup.Bundles(view, nil, nil, nil) {
		if b.Home != "" && !slices.Contains(replaced, b.Stack) {
			bundles = append(bundles, b.WithoutReplicas())
		}
	}
	plan := p.cs.planHomes(p.round, append(bundles, loads...))
	for _, b := range loads {
		nodes = append(nodes, localvolume.NodeOf(view.Nodes.Get(b.Home)))
		problems = append(problems, plan.problemOfLoad(b))
	}
	return nodes, problems
}

// problemOfLoad returns the reason why the home that a load has got is no good, or nil.
func (p *homePlan) problemOfLoad(b *datagroup.Bundle) error {
	if len(b.Candidates) == 0 {
		return records.Conflict("no node can take %s: that needs one which is up, has skep, and has the other "+
			"paths of its services; see docker node ls", words.List(b.New))
	}
	problem := p.problems[b.New[0]]
	if problem == "" {
		return nil
	}
	var unmet []string
	for _, r := range p.replicas[b] {
		if !records.MeetsConstraints(r.first().GetSpec(), p.round.view.Nodes.Get(b.Home)) {
			unmet = lists.AppendNew(unmet, constraint.Expressions(r.first().GetSpec())...)
		}
	}
	if len(unmet) > 0 {
		problem += "; its services ask for " + words.List(unmet) + "; see docker node ls, and docker node update --label-add"
	}
	return records.Conflict("%s", problem)
}
