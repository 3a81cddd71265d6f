// Package failovercontroller maintains the leases of the label skep.failover=auto, and switches to a standby when its
// lease has expired. It also follows the copies that failovers have given up. It runs only on the leader.
//
// docs/design/failover.md has the rules and their argument.
package failovercontroller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

const (
	// planInterval is the time between two looks at the store.
	planInterval = 500 * time.Millisecond
	// margin covers clocks that run at different rates, and the second that a node may take to set a fence.
	margin = 3 * time.Second
	// maxRest is the longest pause after a failed step.
	maxRest = 10 * time.Second
	// maxReason limits the stored reason of a failure, which may quote a node.
	maxReason = 1000
)

// Controller maintains the leases. All fields are required.
type Controller struct {
	Store   *store.Store
	Engines localvolume.Engines
	Logger  *slog.Logger
}

// stage is a lease in one state. The work of a stage is canceled before Run stores the next change of that lease, so a
// wait never carries over to a later revocation.
type stage struct {
	leaseID string
	state   localvolume.LeaseState
	// isEnding is set for a held lease that must end if its home is alive.
	isEnding bool
}

func stageOf(v *store.View, l *localvolume.Lease) stage {
	isEnding := l.State == localvolume.Held && volumes.CheckLeaseRenewal(v, l) != nil
	return stage{leaseID: l.ID, state: l.State, isEnding: isEnding}
}

// Run works until ctx is done, and then returns nil. It returns an error if a write to the store fails.
func (c Controller) Run(ctx context.Context) error {
	var goroutines sync.WaitGroup
	defer goroutines.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	goroutines.Go(func() { c.followCopies(ctx) })
	running := map[stage]context.CancelFunc{}
	var planned *store.View
	for backoff.Sleep(ctx, planInterval) == nil {
		if planned == c.Store.View() {
			continue
		}
		planned = c.Store.View()
		if changed, ended := plan(planned); len(changed)+len(ended) > 0 {
			if err := c.Store.Update(ctx, applyPlan); err != nil {
				return err
			}
		}
		view := c.Store.View()
		leases := volumes.Leases(view)
		for at, stop := range running {
			if !slices.ContainsFunc(leases, func(l *localvolume.Lease) bool { return at == stageOf(view, l) }) {
				stop()
				delete(running, at)
			}
		}
		for _, l := range leases {
			if at := stageOf(view, l); running[at] == nil {
				working, stop := context.WithCancel(ctx)
				running[at] = stop
				goroutines.Go(func() { c.advance(working, at, l) })
			}
		}
	}
	return nil
}

// plan returns the leases that begin, are revoked or are held again, and those that end. New ones have no ID. It is PURE.
func plan(v *store.View) (changed, ended []*localvolume.Lease) {
	wanted, _ := volumes.WantedLeases(v)
	ended = volumes.Leases(v)
	for _, next := range wanted {
		i := slices.IndexFunc(ended, next.HasSameTerms)
		if i < 0 {
			next.State, changed = localvolume.Offered, append(changed, next)
			continue
		}
		stored := ended[i]
		home := v.Nodes.Get(next.Home.ID)
		next.ID = stored.ID
		ended = slices.Delete(ended, i, i+1)
		switch {
		case stored.State == localvolume.Held && tasks.NodeDown(home):
			next.State, changed = localvolume.Revoked, append(changed, next)
		case stored.IsRevoked() && home.GetStatus().GetState() == swarmv1.NodeStatus_READY:
			next.State, changed = localvolume.Held, append(changed, next)
		}
	}
	return changed, ended
}

func applyPlan(tx *store.Tx) (err error) {
	changed, ended := plan(tx.View)
	for _, l := range ended {
		err = cmp.Or(err, volumes.DeleteJSON(tx, localvolume.LeaseKind, l.ID))
	}
	for _, l := range changed {
		l.ID = cmp.Or(l.ID, randomid.New())
		err = cmp.Or(err, volumes.PutJSON(tx, localvolume.LeaseKind, l.ID, l))
	}
	return err
}

// advance does what the stage of a lease asks for, until that has succeeded or ctx is done.
func (c Controller) advance(ctx context.Context, at stage, l *localvolume.Lease) {
	step := map[localvolume.LeaseState]func(context.Context, *localvolume.Lease) error{
		localvolume.Offered: c.confirm, localvolume.Held: c.notifyWitness,
		localvolume.Revoked: c.expire, localvolume.Expired: c.failOver,
	}[at.state]
	if at.isEnding {
		step = c.end
	}
	for rest := (backoff.Backoff{Min: planInterval, Max: maxRest}); step != nil && ctx.Err() == nil; {
		err := step(ctx, l)
		if err == nil {
			return
		}
		// The reason is only for display, and the loop checks ctx.
		_ = c.change(ctx, l, func(stored *localvolume.Lease) { stored.Error = fmt.Sprintf("%.*s", maxReason, err) })
		_ = rest.Wait(ctx)
	}
}

// confirm lets both nodes read a new lease.
func (c Controller) confirm(ctx context.Context, l *localvolume.Lease) error {
	if err := cmp.Or(c.Engines.ReadLeases(ctx, l.Witness.ID), c.Engines.ReadLeases(ctx, l.Home.ID)); err != nil {
		return err
	}
	return c.change(ctx, l, func(stored *localvolume.Lease) { stored.State, stored.Error = localvolume.Held, "" })
}

// notifyWitness lets the witness read a held lease. After a revocation it does not vouch until then, so the loss of the
// majority would stop the home.
func (c Controller) notifyWitness(ctx context.Context, l *localvolume.Lease) error {
	_ = c.Engines.ReadLeases(ctx, l.Witness.ID) // it also asks by itself, some seconds later
	if l.Error == "" {
		return nil
	}
	return c.change(ctx, l, func(stored *localvolume.Lease) { stored.Error = "" }) // left by an attempt to end the lease
}

// end removes a held lease that fails volumes.CheckLeaseRenewal, once its home has shown that it is alive. The state of
// the node does not show that: a dead node counts as ready for some seconds, and for longer after an election.
func (c Controller) end(ctx context.Context, l *localvolume.Lease) error {
	if err := c.Engines.ReadLeases(ctx, l.Home.ID); err != nil {
		return err
	}
	return c.Store.Update(ctx, func(tx *store.Tx) error {
		stored, err := reread(ctx, tx.View, l)
		if err != nil {
			return err
		}
		return volumes.DeleteJSON(tx, localvolume.LeaseKind, stored.ID)
	})
}

// expire waits until the home of a revoked lease has certainly stopped serving.
func (c Controller) expire(ctx context.Context, l *localvolume.Lease) error {
	if err := c.Engines.ReadLeases(ctx, l.Witness.ID); err != nil {
		return err
	}
	err := c.change(ctx, l, func(stored *localvolume.Lease) {
		stored.LastContact, stored.Error = cmp.Or(stored.LastContact, time.Now()), ""
	})
	if err != nil {
		return err
	}
	if err := backoff.Sleep(ctx, localvolume.LeaseTime+margin); err != nil {
		return err
	}
	return c.change(ctx, l, func(stored *localvolume.Lease) { stored.State = localvolume.Expired })
}

// failOver makes the standby of an expired lease the current data.
func (c Controller) failOver(ctx context.Context, l *localvolume.Lease) error {
	check := func(v *store.View) (*localvolume.Standby, error) {
		stored, err := reread(ctx, v, l)
		if err != nil {
			return nil, err
		}
		_, ended := plan(v) // Run may not have seen yet that a user has turned the failover off
		if slices.ContainsFunc(ended, func(other *localvolume.Lease) bool { return other.ID == l.ID }) {
			return nil, errors.New("the lease is about to end")
		}
		return volumes.CheckAutomatic(v, stored)
	}
	recheck := func(tx *store.Tx) error {
		_, err := check(tx.View)
		return err
	}
	s, err := check(c.Store.View())
	if err != nil {
		return err
	}
	if err := c.provideImages(ctx, l); err != nil {
		return err
	}
	found, err := volumes.InstallStandby(ctx, c.Store, c.Engines, s, recheck)
	if err != nil {
		return err
	}
	err = c.Store.Update(ctx, func(tx *store.Tx) error { return cmp.Or(recheck(tx), volumes.FailOver(tx, s, found, time.Now())) })
	if err == nil {
		c.Logger.Warn("a home is lost; its standby is now the current data",
			"volumes", l.Volumes, "from", l.Home.String(), "to", l.Witness.String(), "dataTime", s.Time)
	}
	return err
}

// provideImages returns an error if a service that has been writing could not start at the standby. The failover would
// then give up writes for nothing.
func (c Controller) provideImages(ctx context.Context, l *localvolume.Lease) error {
	users := volumes.Users(c.Store.View())
	for _, name := range l.Volumes {
		for _, u := range users[name] {
			if !u.Mount.WritesAtHome() || tasks.IsJob(u.Service) || !slices.ContainsFunc(u.Tasks, tasks.Running) {
				continue
			}
			if err := c.Engines.ProvideImage(ctx, l.Witness.ID, u.Service); err != nil {
				return err
			}
		}
	}
	return nil
}

// change edits the stored version of a lease, if that is still in the same stage.
func (c Controller) change(ctx context.Context, l *localvolume.Lease, edit func(*localvolume.Lease)) error {
	return c.Store.Update(ctx, func(tx *store.Tx) error {
		stored, err := reread(ctx, tx.View, l)
		if err != nil {
			return err
		}
		edit(stored)
		return volumes.PutJSON(tx, localvolume.LeaseKind, l.ID, stored)
	})
}

// reread returns the stored version of a lease, or an error if its stage has ended. ctx must be that of the stage.
func reread(ctx context.Context, v *store.View, l *localvolume.Lease) (*localvolume.Lease, error) {
	stored := volumes.LeaseOf(v, l.Volumes[0])
	if stored == nil || stored.ID != l.ID || stored.State != l.State {
		return nil, errors.New("the lease has changed")
	}
	return stored, ctx.Err()
}
