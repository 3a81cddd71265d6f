// Package standbycontroller keeps the standbys that the label skep.standby asks for. It runs only on the leader.
//
// It never makes a standby the current data, and it changes or removes one only while the data that it is a copy of is
// at hand. The standby of data that a user has given up or replaced becomes an older copy.
package standbycontroller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

const (
	// planInterval is the time between two looks at the store.
	planInterval = 500 * time.Millisecond
	// After a failure, a standby rests for restFactor times as long as the attempt took, but no longer than its interval,
	// and at least for minRest. So rounds that reach the limit of the freeze do not follow each other.
	restFactor = 10
	minRest    = 5 * time.Second
	// maxReason limits the stored reason of a failure, which may quote a node.
	maxReason = 1000
)

// Controller maintains the standbys. All fields are required.
type Controller struct {
	Store   *store.Store
	Engines localvolume.Engines
	Logger  *slog.Logger
}

// job is a step in progress, or its rest after a failure.
type job struct {
	step
	cancel context.CancelFunc
	done   chan struct{}
}

// Run works until ctx is done, and then returns nil. It returns an error if a write to the store fails.
func (c Controller) Run(ctx context.Context) error {
	var goroutines sync.WaitGroup
	defer goroutines.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	jobs := map[string]job{} // by the ID of the standby
	for backoff.Sleep(ctx, planInterval) == nil {
		for id, j := range jobs {
			select {
			case <-j.done:
				delete(jobs, id)
			default:
			}
		}
		steps := plan(c.Store.View(), time.Now())
		for _, j := range jobs {
			if !j.isIn(steps) {
				j.cancel()
			}
		}
		for _, s := range steps {
			switch _, isBusy := jobs[s.standby.ID]; {
			case s.action == create:
				s.standby.ID = randomid.New()
				if err := c.Store.Update(ctx, func(tx *store.Tx) error { return volumes.PutStandby(tx, s.standby) }); err != nil {
					return err
				}
			case !isBusy && s.isDue(time.Now()):
				jobs[s.standby.ID] = c.start(ctx, &goroutines, s)
			}
		}
	}
	return nil
}

func (c Controller) start(ctx context.Context, goroutines *sync.WaitGroup, s step) job {
	ctx, cancel := context.WithCancel(ctx)
	j := job{s, cancel, make(chan struct{})}
	goroutines.Go(func() {
		defer close(j.done)
		defer cancel()
		began, carryOut, maxRest := time.Now(), c.end, time.Hour
		if s.action == renew {
			carryOut, maxRest = c.renew, s.protection.Interval
		}
		err := carryOut(ctx, s)
		if err == nil || ctx.Err() != nil {
			return
		}
		if err.Error() != s.standby.Error {
			c.Logger.Warn("work on a standby has failed; retrying",
				"volumes", s.standby.Volumes(), "node", s.standby.Node.String(), "err", err)
		}
		_ = backoff.Sleep(ctx, max(min(restFactor*time.Since(began), maxRest), minRest)) // the job ends either way
	})
	return j
}

// renew makes a round if one is due, provides the images, and stores the results. The data comes before the images,
// because only it cannot be got later.
func (c Controller) renew(ctx context.Context, s step) (failure error) {
	result := *s.standby
	if s.needsRound(time.Now()) {
		result.Tokens, result.Time, result.Installing = s.protection.Tokens(), time.Now(), false
		result.LastRound, failure = c.Engines.RenewStandby(ctx, &result, s.protection.Home().ID)
		if failure != nil {
			return c.record(ctx, s, *s.standby, failure)
		}
		if err := c.record(ctx, s, result, nil); err != nil {
			return err
		}
	}
	result.Images, result.ImageError = s.images(), ""
	for _, follower := range s.protection.Followers {
		if err := c.Engines.ProvideImage(ctx, result.Node.ID, follower); err != nil {
			result.ImageError = fmt.Sprintf("%.*s", maxReason, err)
		}
	}
	if err := volumes.CheckStandbyPaths(ctx, c.Store.View(), c.Engines, &result); err != nil {
		result.ImageError = fmt.Sprintf("%.*s", maxReason, err)
	}
	if result.Images == s.standby.Images && result.ImageError == s.standby.ImageError {
		return nil
	}
	return c.record(ctx, s, result, nil)
}

// record stores a standby with a failure or nil, if the step is still planned. It returns the failure, or its own error.
func (c Controller) record(ctx context.Context, s step, result localvolume.Standby, failure error) error {
	result.Error, result.Unfit = "", time.Time{}
	if failure != nil {
		result.Error = fmt.Sprintf("%.*s", maxReason, failure)
	}
	if _, isDueToNode := errors.AsType[*localvolume.TargetError](failure); isDueToNode {
		result.Unfit = time.Now()
	}
	return cmp.Or(failure, c.Store.Update(ctx, func(tx *store.Tx) error {
		if ctx.Err() != nil || !s.isIn(plan(tx.View, time.Now())) {
			return nil
		}
		return volumes.PutStandby(tx, &result)
	}))
}

// end carries out setAside, remove and forget.
func (c Controller) end(ctx context.Context, s step) (err error) {
	write := func(tx *store.Tx) error { return volumes.DeleteStandby(tx, s.standby) }
	switch s.action {
	case setAside:
		part := *s.standby
		part.Tokens = s.abandoned
		_, err = c.Engines.InstallStandby(ctx, &part, true)
		write = func(tx *store.Tx) error { return volumes.PutStandby(tx, s.standby.Without(s.abandoned)) }
	case remove:
		err = c.checkHomes(ctx, s.standby)
		if err == nil {
			err = c.Engines.RemoveStandby(ctx, s.standby)
		}
	default:
	}
	if err != nil {
		return err
	}
	return c.Store.Update(ctx, write)
}

// checkHomes returns an error if a home does not confirm that it has the data. Its record may not show a loss yet.
func (c Controller) checkHomes(ctx context.Context, s *localvolume.Standby) error {
	for name, token := range s.Tokens {
		home := cmp.Or(volumes.Get(c.Store.View(), name), &localvolume.Record{}).Node
		if found, err := c.Engines.Inspect(ctx, home.ID, name); err != nil || found.Token != token {
			return cmp.Or(err, fmt.Errorf("volume %s has vanished from %s", name, home))
		}
	}
	return nil
}
