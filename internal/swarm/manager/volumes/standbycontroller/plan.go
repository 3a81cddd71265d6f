package standbycontroller

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// action is what happens to a standby next.
type action int

const (
	create   action = iota + 1 // store its record, before it has files
	renew                      // make a round, when one is due
	provide                    // give its node the images, and check the paths there, beside the rounds
	setAside                   // turn its abandoned volumes into older copies
	remove                     // remove its files, and then its record
	forget                     // remove its record, because its node has left the swarm
)

type step struct {
	action     action
	standby    *localvolume.Standby
	protection *volumes.Protection // for create, renew and provide
	abandoned  map[string]string   // for setAside
}

// plan returns at most one step for the data of each standby, and one for its images. It is PURE.
func plan(v *store.View, now time.Time) (steps []step) {
	wanted := map[string]bool{}
	for _, p := range volumes.Protections(v) {
		next, _ := p.Next(v, now)
		isComplete := next != nil && !next.Time.IsZero() && next == p.Standbys[0] && next.Error == ""
		isComplete = isComplete && maps.Equal(next.Tokens, p.Tokens())
		for _, s := range p.Standbys {
			wanted[s.ID] = wanted[s.ID] || s == next || !isComplete
		}
		if next != nil && next.ID == "" {
			steps = append(steps, step{action: create, standby: next, protection: p})
		} else if next != nil && len(volumes.Abandoned(v, next)) == 0 { // those are set aside first
			steps = append(steps, step{action: renew, standby: next, protection: p}, step{action: provide, standby: next, protection: p})
		}
	}
	for _, s := range volumes.Standbys(v) {
		n, abandoned := v.Nodes.Get(s.Node.ID), volumes.Abandoned(v, s)
		switch {
		case len(abandoned) == 0 && (wanted[s.ID] || volumes.WhyUnreadable(v, s.Volumes()) != ""):
		case n == nil:
			steps = append(steps, step{action: forget, standby: s})
		case tasks.NodeDown(n):
		case len(abandoned) > 0:
			steps = append(steps, step{action: setAside, standby: s, abandoned: abandoned})
		default:
			steps = append(steps, step{action: remove, standby: s})
		}
	}
	return steps
}

// isDue reports whether a step should begin. previous is the one that its job has carried out before, or zero.
//
// Images are provided after each round, because a user may have removed them. The first round comes before them, because
// only the data cannot be got later.
func (s step) isDue(previous step, now time.Time) bool {
	switch s.action {
	case renew:
		return s.needsRound(now)
	case provide:
		isAfterRound := previous.standby == nil || !previous.standby.Time.Equal(s.standby.Time)
		return !s.standby.Time.IsZero() && (isAfterRound || s.standby.Images != s.images())
	default:
		return true
	}
}

// images returns Standby.Images for the present versions of the followers.
func (s step) images() string {
	sum := sha256.New()
	for _, follower := range s.protection.Followers {
		image, ids := extension.ImageToCopy(follower.GetSpec().GetTask().GetContainer())
		fmt.Fprintln(sum, image, ids)
	}
	return fmt.Sprintf("%.8x", sum.Sum(nil))
}

// needsRound reports whether the data should be copied. A round is followed by a rest of at least its own length. A time
// in the future is from a leader with a wrong clock.
func (s step) needsRound(now time.Time) bool {
	hasOtherData := !s.standby.Replaced.IsZero() || !maps.Equal(s.standby.Tokens, s.protection.Tokens())
	isOld := now.Sub(s.standby.Time).Abs() >= max(s.protection.Interval, 2*s.standby.LastRound.Took)
	return s.standby.Error != "" || hasOtherData || isOld
}

// indexIn returns the position of this step in a later plan, or -1.
func (s step) indexIn(steps []step) int {
	return slices.IndexFunc(steps, func(other step) bool {
		isSame := other.action == s.action && other.standby.ID == s.standby.ID
		return isSame && (s.action != renew || maps.Equal(other.protection.Tokens(), s.protection.Tokens()))
	})
}
