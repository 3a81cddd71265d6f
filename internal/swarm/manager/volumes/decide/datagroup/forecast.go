package datagroup

import (
	"slices"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// MarkFailovers sets FailsOver in a result of StandbyStatus, for the data whose stack would return without its home.
func MarkFailovers(v *store.View, standbys map[string]*volumestatus.Standby, answers []*forecast.Stack) {
	users := records.Users(v)
	for name, s := range standbys {
		l := records.LeaseOf(v, name)
		if l == nil || l.State != localvolume.Held || s.Stale {
			continue
		}
		answer := ForecastOf(answers, records.GetOrNew(v, name), users[name])
		s.FailsOver = answer.Without(l.Home.ID).Survives()
	}
}

// ForecastOf returns the answer for the stack or the service that some data belongs to, or nil.
func ForecastOf(answers []*forecast.Stack, r *localvolume.Record, users []*records.User) *forecast.Stack {
	if len(users) == 0 {
		return nil
	}
	owner := max(0, slices.IndexFunc(users, func(u *records.User) bool { return u.Name() == r.Owner }))
	wanted := forecast.For(users[owner].Service)
	for _, answer := range answers {
		if answer.Name == wanted.Name && answer.IsService == wanted.IsService {
			return answer
		}
	}
	return nil
}
