package scheduler

import (
	"cmp"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// ChooseStandby returns the option on the node that ranks best for the data of a protection, or nil if there is none.
func (s *Scheduler) ChooseStandby(view *store.View, p *datagroup.Protection, options []*localvolume.Standby, now time.Time) *localvolume.Standby {
	if len(options) < 2 {
		return cmp.Or(options...)
	}
	q := standbyRequest(view, p, options, now)
	// The homes of other data are needed only among the nodes with the fewest drawbacks.
	byDrawbacks := func(a, b *swarmv1.Node) int { return slices.Compare(q.drawbacks[a.GetId()], q.drawbacks[b.GetId()]) }
	sorted := slices.SortedFunc(slices.Values(q.candidates), byDrawbacks)
	q.home = sorted[0].GetId()
	if byDrawbacks(sorted[0], sorted[1]) == 0 {
		q.home = ""
		r := &round{view: view, now: now}
		new(clusterState).planHomes(r, append(presentHomes(view, r.dataSets()), q))
	}
	return options[slices.IndexFunc(options, func(o *localvolume.Standby) bool { return o.Node.ID == q.home })]
}

// standbyRequest returns the request for the node of a standby. It has no users, because each option has room for the replicas.
func standbyRequest(view *store.View, p *datagroup.Protection, options []*localvolume.Standby, now time.Time) *homeRequest {
	q := &homeRequest{stack: newRequest(&p.Set).stack, coming: map[string]int{}, drawbacks: map[string][]int{}}
	var upToDate *localvolume.Standby
	if newest := cmp.Or(p.Standbys...); slices.Contains(options, newest) && !newest.Time.IsZero() && !p.IsStale(newest, now) {
		upToDate = newest
	}
	order := map[*swarmv1.Node][]int{}
	for _, o := range options {
		n := view.Nodes.Get(o.Node.ID)
		facts := p.FactsOf(n)
		has := o
		if facts.IsFormerHome && upToDate != nil {
			has = upToDate // it needs only the changes, so it may win for having fewer stacks
		}
		q.candidates = append(q.candidates, n)
		q.coming[o.Node.ID] = facts.Coming
		q.drawbacks[o.Node.ID] = []int{
			int(o.Unfit.UnixMilli()),   // when it has last failed
			oneIf(facts.LacksMount),    // a user can provide that later, but not the data
			oneIf(facts.GetsNoLease),   // no automatic failover
			-int(has.Time.UnixMilli()), // an older copy
			oneIf(has.ID == ""),        // none has begun
		}
		order[n] = []int{oneIf(o != upToDate), oneIf(!facts.IsFormerHome), oneIf(o.Node.Hostname < p.Home().Hostname)}
	}
	// Of equal nodes, the present one comes first, then a former home, and then the one with the hostname after the home's.
	slices.SortStableFunc(byHostname(q.candidates), func(a, b *swarmv1.Node) int { return slices.Compare(order[a], order[b]) })
	return q
}
