package datagroup

import (
	"cmp"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/localvolume"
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

// MarkFailovers sets FailsOver in a result of StandbyStatus, for the data whose stack would return without its home.
func MarkFailovers(v *store.View, standbys map[string]*volumestatus.Standby, answers []*forecast.Stack) {
	users := records.Users(v)
	for name, s := range standbys {
		l := records.LeaseOf(v, name)
		if l == nil || l.State != localvolume.Held || s.Stale {
			continue
		}
		answer := ForecastOf(answers, records.GetOrNew(v, name), users[name])
		s.FailsOver = answer != nil && answer.Without(l.Home.ID).Outcome != forecast.StaysDown
	}
}

// ForecastOf returns the answer for the stack or the service that some data belongs to, or nil.
func ForecastOf(answers []*forecast.Stack, r *localvolume.Record, users []*records.User) *forecast.Stack {
	if len(users) == 0 {
		return nil
	}
	owner := max(0, slices.IndexFunc(users, func(u *records.User) bool { return u.Name() == r.Owner }))
	wanted := StackFor(users[owner].Service)
	for _, answer := range answers {
		if answer.Name == wanted.Name && answer.IsService == wanted.IsService {
			return answer
		}
	}
	return nil
}

// StackFor returns an empty answer for the stack of a service, or for the service if it has none.
func StackFor(s *swarmv1.Service) *forecast.Stack {
	if stack := records.StackOf(s); stack != "" {
		return &forecast.Stack{Name: stack}
	}
	return &forecast.Stack{Name: records.NameOf(s), IsService: true}
}
