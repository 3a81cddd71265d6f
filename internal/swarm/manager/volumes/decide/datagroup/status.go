package datagroup

import (
	"cmp"
	"slices"
	"time"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// StandbyStatus returns the status for each volume that has a standby or should have one, by name. Only a forecast can say
// whether it fails over; see [MarkFailovers].
func StandbyStatus(v *store.View, now time.Time) map[string]*volumestatus.Standby {
	all := map[string]*volumestatus.Standby{}
	for _, s := range records.Standbys(v) {
		for name := range s.Tokens {
			if newest := records.StandbyOf(v, name); newest != nil {
				all[name] = records.DescribeStandby(v, newest)
				all[name].Time = newest.AsOf(now)
			}
		}
	}
	for _, p := range Protections(v) {
		p.addStatus(all, now)
	}
	return all
}

// addStatus is StandbyStatus for the volumes of one protection.
func (p *Protection) addStatus(all map[string]*volumestatus.Standby, now time.Time) {
	v := p.view
	options, problem := p.Options(v, now)
	var oldest *localvolume.Standby
	for _, s := range p.renewable {
		if s == p.Standbys[0] || slices.Contains(options, s) { // any other one only waits for its removal
			problem = cmp.Or(problem, s.Error, s.ImageError)
		}
		oldest = s
	}
	if len(p.renewable) > 0 {
		if n := v.Nodes.Get(p.renewable[0].Node.ID); p.checkReceiver(n) == nil {
			if err := p.CheckHost(n); err != nil {
				p.warning = err.Error()
			}
		}
	}
	lacksRelease := len(p.Standbys) == 0 || !p.Release(now).Equal(p.Standbys[0].Release)
	for _, r := range p.Records {
		status := cmp.Or(all[r.Name], &volumestatus.Standby{})
		if status.Node == nil && len(options) == 1 {
			status.Node = new(records.DescribeNode(v, options[0].Node))
		}
		cannotBegin := status.Time.IsZero() && problem != "" && r.Created
		status.Problem = cmp.Or(problem, p.warning)
		judged := cmp.Or(records.StandbyOf(v, r.Name), oldest)
		status.Stale = cannotBegin || judged != nil && p.IsStale(judged, now)
		status.LacksRelease = lacksRelease
		all[r.Name] = status
	}
}

// slowRound is how much longer a standby may wait for one slow round before it is stale.
const slowRound = 10 * time.Minute

// IsStale reports whether the copy of a standby is older than two intervals and a minute. Without a copy, the age of the standby
// counts. One slow round gets more time, as long as it does not fail, and the data and the standby are at hand.
func (p *Protection) IsStale(s *localvolume.Standby, now time.Time) bool {
	limit := localvolume.MaxLag(p.Interval)
	mayRun := stackdata.WhyAway(p.view, s.Volumes()) == "" && !tasks.NodeDown(p.view.Nodes.Get(s.Node.ID))
	if mayRun && s.Error == "" && 2*s.Pace <= limit {
		limit += slowRound
	}
	return now.Sub(cmp.Or(s.AsOf(now), s.Created)) > limit
}
