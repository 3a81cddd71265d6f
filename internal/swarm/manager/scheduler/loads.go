package scheduler

import (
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

// This file chooses the homes for the data of imports and restores, with the plan and the ranks of home.go.

// PlaceLoads returns the node for each load of a handover, or the reason why it can have none. A load that has a node keeps
// it, and gets only the reason. The services of h take the place of all services of its stacks.
//
// A node must be able to run one replica of each service that needs the load. One that can run all of them is preferred.
func (s *Scheduler) PlaceLoads(view *store.View, h *localvolume.Handover, now time.Time) (nodes []localvolume.Node, problems []error) {
	for _, oneReplica := range []bool{false, true} {
		loads := loadRequests(view, h)
		for _, q := range loads {
			q.oneReplica = oneReplica
		}
		nodes, problems = s.Preview(view, now).placeLoads(h.Stacks, loads)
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

// loadRequests returns a request for each load.
func loadRequests(view *store.View, h *localvolume.Handover) (all []*homeRequest) {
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
		q := loadRequest(view, l, datagroup.SetOf(view, l.Names, services))
		if loadsByStack[l.Stack] > 1 { // these were apart, as the replicas of a database are
			q.stack = ""
		}
		if h.Kind == localvolume.ImportMove && isHomeOfAll(view, l) { // its services neither change nor move
			q.users = nil
		}
		all = append(all, q)
	}
	return all
}

// loadRequest returns the request for the set of a load. If the load has a node, that is the only candidate.
func loadRequest(view *store.View, l localvolume.Load, set *datagroup.Set) *homeRequest {
	q := &homeRequest{stack: l.Stack, home: l.Node.ID, names: l.Names, users: set.Users}
	beside := set.Beside(view)
	nodes := byHostname(slices.Collect(view.Nodes.All()))
	for _, n := range nodes {
		lacksMount := slices.ContainsFunc(beside, func(r *localvolume.Record) bool { return r.IsAbsentFrom(n.GetId()) })
		if n.GetId() == l.Node.ID || l.Node.ID == "" && datagroup.CheckStaging(n) == nil && !lacksMount {
			q.candidates = append(q.candidates, n)
		}
	}
	// The homes of the data that stays beside the load come first, then its own, and then the machines that had it before.
	for _, r := range slices.Concat(beside, set.Records) {
		q.preferred = append(q.preferred, r.Node.ID)
	}
	for _, r := range set.Records {
		q.preferred = append(q.preferred, records.Namesake(view, r.Node).GetId())
	}
	for _, n := range nodes {
		if l.SavedOn != "" && n.GetDescription().GetHostname() == l.SavedOn {
			q.preferred = append(q.preferred, n.GetId())
		}
	}
	return q
}

// isHomeOfAll reports whether the node of a load has the current data of all its volumes.
func isHomeOfAll(view *store.View, l localvolume.Load) bool {
	isElsewhere := func(name string) bool { return records.GetOrNew(view, name).Node.ID != l.Node.ID }
	return l.Node.ID != "" && !slices.ContainsFunc(l.Names, isElsewhere)
}

// placeLoads is PlaceLoads for the requests of the loads. The services and the data of the replaced stacks take no room.
func (p Preview) placeLoads(replaced []string, loads []*homeRequest) (nodes []localvolume.Node, problems []error) {
	view := p.round.view
	for _, stack := range replaced {
		for _, s := range records.ServicesOf(view, stack) {
			for t := range view.Tasks.ByService(s.GetId()) {
				p.cs.onTaskChange(t, nil, p.round.now)
			}
		}
	}
	requests := slices.DeleteFunc(presentHomes(view, p.round.dataSets()), func(q *homeRequest) bool {
		return slices.Contains(replaced, q.stack)
	})
	plan := p.cs.planHomes(p.round, append(requests, loads...))
	for _, q := range loads {
		nodes = append(nodes, localvolume.NodeOf(view.Nodes.Get(q.home)))
		problems = append(problems, plan.problemOfLoad(q))
	}
	return nodes, problems
}

// problemOfLoad returns the reason why the home that a load has got is no good, or nil.
func (p *homePlan) problemOfLoad(q *homeRequest) error {
	if len(q.candidates) == 0 {
		return records.Conflict("no node can take %s: that needs one which is up, has skep, and has the other "+
			"paths of its services; see docker node ls", words.List(q.names))
	}
	problem := p.problems[q.names[0]]
	if problem == "" {
		return nil
	}
	var unmet []string
	for _, r := range p.replicas[q] {
		if !records.MeetsConstraints(r.first().GetSpec(), p.round.view.Nodes.Get(q.home)) {
			unmet = lists.AppendNew(unmet, constraint.Expressions(r.first().GetSpec())...)
		}
	}
	if len(unmet) > 0 {
		problem += "; its services ask for " + words.List(unmet) + "; see docker node ls, and docker node update --label-add"
	}
	return records.Conflict("%s", problem)
}
