package failover

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Takeover says what would become of some data if its home were lost now.
type Takeover struct {
	// Obstacle is nil if the standby would take over by itself. Lease is set then.
	Obstacle *forecast.Obstacle
	Lease    *localvolume.Lease
	// UsualLoss and MaxLoss are the periods of writes that the failover would give up. They are set together with Lease.
	UsualLoss, MaxLoss time.Duration
}

// Takeovers has the answer for each volume that has a standby or should have one, by name.
type Takeovers map[string]Takeover

// Of returns the answer for any volume with a home.
func (all Takeovers) Of(volume string) Takeover {
	if t, isKnown := all[volume]; isKnown {
		return t
	}
	return Takeover{Obstacle: &forecast.Obstacle{
		Cause: forecast.NoFailover, Reason: volume + " has no standby",
		Remedy: "give its services x-skep: {standby: 1m, failover: auto}",
	}}
}

// CheckTakeovers runs the checks of an automatic failover for all data, as if its home had just been lost. The room that the
// data of one home needs together is left to the scheduler.
func CheckTakeovers(v *store.View, now time.Time) Takeovers {
	in := newSurvey(v)
	_, leaseObstacles := WantedLeases(v)
	all := Takeovers{}
	for _, p := range in.protections {
		t := in.checkTakeover(p, leaseObstacles, now)
		if t.Obstacle != nil && t.Obstacle.Cause != forecast.NoFailover && isChangingNode(v, p, now) {
			t = pending(forecast.NoStandby, "its standby is changing its node")
		}
		for _, r := range p.Records {
			all[r.Name] = t
		}
	}
	return all
}

// isChangingNode reports whether the next round goes to another node, on which none has failed so far.
func isChangingNode(v *store.View, p *datagroup.Protection, now time.Time) bool {
	if len(p.Standbys) == 0 || p.Standbys[0].Time.IsZero() {
		return false
	}
	options, _ := p.Options(v, now)
	return len(options) > 0 && options[0].Node.ID != p.Standbys[0].Node.ID && options[0].Error == "" && options[0].Unfit.IsZero()
}

func (in survey) checkTakeover(p *datagroup.Protection, leaseObstacles map[string]error, now time.Time) Takeover {
	first := p.Records[0].Name
	if !p.FailsOver() {
		return refused(forecast.NoFailover, "its standby takes over only with skep volume failover "+first, "add failover: auto to x-skep")
	}
	if i := slices.IndexFunc(p.Records, func(r *localvolume.Record) bool { return r.Move != nil }); i >= 0 {
		return pending(forecast.NoStandby, p.Records[i].Name+" is "+p.Records[i].Move.Activity())
	}
	if len(p.Standbys) == 0 || p.Standbys[0].Time.IsZero() {
		return lackOfCopy(p, in.view, now)
	}
	s := records.WithoutAbandoned(in.view, p.Standbys[0])
	if tasks.NodeDown(in.view.Nodes.Get(s.Node.ID)) {
		return refused(forecast.NoStandby, "its standby is on "+s.Node.String()+", which is down", "bring that node back, or wait for a new standby")
	}
	if p.IsStale(s, now) {
		return refused(forecast.NoStandby, "its standby on "+s.Node.String()+" is stale", seeList)
	}
	name := cmp.Or(slices.DeleteFunc(s.Volumes(), func(name string) bool { return !p.Has(name) })...)
	if err := leaseObstacles[name]; err != nil {
		return refused(forecast.NoTakeover, err.Error(), mendOrRemove)
	}
	l := records.LeaseOf(in.view, name)
	if l != nil && l.Error != "" {
		return refused(forecast.NoTakeover, l.Error, mendOrRemove)
	}
	if l == nil || l.State == localvolume.Offered || l.Standby != s.ID || l.Home.ID != p.Home().ID {
		return pending(forecast.NoTakeover, p.Home().String()+" has not confirmed its lease")
	}
	return in.checkLeased(p, l, s)
}

// checkLeased is checkTakeover for data with a held lease.
func (in survey) checkLeased(p *datagroup.Protection, l *localvolume.Lease, s *localvolume.Standby) Takeover {
	_, err := in.checkAutomatic(l, nil)
	_, isOutdated := errors.AsType[outdatedError](err)
	switch {
	case isOutdated && s.Error == "" && s.Release != nil && len(s.Release.Starting) > 0:
		return pending(forecast.Starting, err.Error())
	case isOutdated && s.Error == "" && s.Lag > localvolume.MaxLag(p.Interval):
		return pending(forecast.NoStandby, "its standby is waiting for a slow sync")
	case isOutdated && s.Error == "":
		return pending(forecast.NoStandby, err.Error())
	case isOutdated:
		return refused(forecast.NoStandby, err.Error()+", and its sync fails: "+s.Error, seeList)
	case err != nil:
		return refused(forecast.NoTakeover, err.Error(), mendOrRemove)
	case s.ImageError != "":
		return refused(forecast.NoTakeover, s.ImageError, mendOrRemove)
	case s.Images != p.Images():
		return pending(forecast.NoImage, s.Node.String()+" is still getting the images for the standby")
	}
	return Takeover{Lease: l, UsualLoss: p.Interval, MaxLoss: l.MaxLoss(p.Interval)}
}

// lackOfCopy is checkTakeover for data without a complete copy.
func lackOfCopy(p *datagroup.Protection, v *store.View, now time.Time) Takeover {
	_, problem := p.Options(v, now)
	for _, s := range p.Standbys {
		problem = cmp.Or(problem, s.Error)
	}
	isNew := slices.ContainsFunc(p.Records, func(r *localvolume.Record) bool { return !r.Created || r.Token == "" })
	if problem == "" || isNew {
		return pending(forecast.NoStandby, "its standby has no copy yet")
	}
	return refused(forecast.NoStandby, "it has no standby: "+problem, mendOrRemove)
}

const (
	mendOrRemove = "mend that, or turn the failover off"
	seeList      = "mend that; see skep volume ls"
)

func refused(cause forecast.Cause, reason, remedy string) Takeover {
	return Takeover{Obstacle: &forecast.Obstacle{Cause: cause, Reason: reason, Remedy: remedy}}
}

func pending(cause forecast.Cause, reason string) Takeover {
	return Takeover{Obstacle: &forecast.Obstacle{Cause: cause, Reason: reason, Remedy: "wait", IsPending: true}}
}
