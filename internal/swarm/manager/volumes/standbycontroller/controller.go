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
	"sync/atomic"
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
	// After a failure, a standby rests for restFactor times as long as the attempt took, but no longer than its interval.
	// In any case, it rests for minRest, and as long as the attempt took.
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

// jobKey identifies the steps that must not run at the same time.
type jobKey struct {
	standby   string
	forImages bool
}

// job is the latest step that has begun, with its rest after a failure.
type job struct {
	step
	cancel context.CancelFunc
	isBusy *atomic.Bool
}

// Run works until ctx is done, and then returns nil. It returns an error if a write to the store fails.
func (c Controller) Run(ctx context.Context) error {
	var goroutines sync.WaitGroup
	defer goroutines.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	jobs := map[jobKey]job{}
	for backoff.Sleep(ctx, planInterval) == nil {
		busy := map[jobKey]bool{} // from before the plan, so that the plan has the results of all other jobs
		for key, j := range jobs {
			busy[key] = j.isBusy.Load()
		}
		steps := plan(c.Store.View(), time.Now())
		for key, j := range jobs {
			if j.indexIn(steps) >= 0 {
				continue
			}
			j.cancel()
			if !busy[key] {
				delete(jobs, key)
			}
		}
		for _, s := range steps {
			switch key := (jobKey{s.standby.ID, s.action == provide}); {
			case s.action == create:
				s.standby.ID = randomid.New()
				if err := c.Store.Update(ctx, func(tx *store.Tx) error { return volumes.PutStandby(tx, s.standby) }); err != nil {
					return err
				}
			case !busy[key] && s.isDue(jobs[key].step, time.Now()):
				jobs[key] = c.start(ctx, &goroutines, s)
			}
		}
	}
	return nil
}

func (c Controller) start(ctx context.Context, goroutines *sync.WaitGroup, s step) job {
	ctx, cancel := context.WithCancel(ctx)
	j := job{s, cancel, new(atomic.Bool)}
	j.isBusy.Store(true)
	goroutines.Go(func() {
		defer j.isBusy.Store(false)
		defer cancel()
		began, carryOut, maxRest := time.Now(), c.end, time.Hour
		switch s.action {
		case renew:
			carryOut, maxRest = c.renew, s.protection.Interval
		case provide:
			carryOut = c.provide
		default:
		}
		err := carryOut(ctx, s)
		if err == nil || ctx.Err() != nil {
			return
		}
		if err.Error() != s.standby.Error {
			c.Logger.Warn("work on a standby has failed; retrying",
				"volumes", s.standby.Volumes(), "node", s.standby.Node.String(), "err", err)
		}
		_ = backoff.Sleep(ctx, max(min(restFactor*time.Since(began), maxRest), minRest, time.Since(began))) // the job ends either way
	})
	return j
}

// renew makes a round, and stores its result.
func (c Controller) renew(ctx context.Context, s step) error {
	round := *s.standby
	round.Tokens, round.Time, round.Interval = s.protection.Tokens(), time.Now(), s.protection.Interval
	cost, failure := c.Engines.RenewStandby(ctx, &round, s.protection.Home().ID)
	cost.Took = time.Since(round.Time)
	return cmp.Or(failure, c.record(ctx, s, func(stored *localvolume.Standby) {
		stored.Error, stored.Unfit = reasonOf(failure), time.Time{}
		if _, isDueToNode := errors.AsType[*localvolume.TargetError](failure); isDueToNode {
			stored.Unfit = time.Now()
		}
		if failure == nil {
			stored.Tokens, stored.Time, stored.Interval = round.Tokens, round.Time, round.Interval
			if stored.Replaced.Equal(round.Replaced) { // or else the data was replaced during this round
				stored.Replaced = time.Time{}
			}
			// A home that returns cuts an automatic failover short, and the files of that attempt must not block the next.
			stored.LastRound, stored.Installing = cost, stored.Installing && s.protection.FailsOver()
		}
	}))
}

// provide prepares the standby's node for a failover, and stores what that node still lacks.
func (c Controller) provide(ctx context.Context, s step) error {
	var lack error
	for _, follower := range s.protection.Followers {
		lack = cmp.Or(c.Engines.ProvideImage(ctx, s.standby.Node.ID, follower), lack)
	}
	lack = cmp.Or(volumes.CheckStandbyPaths(ctx, c.Store.View(), c.Engines, s.standby), lack)
	if s.images() == s.standby.Images && reasonOf(lack) == s.standby.ImageError {
		return nil
	}
	return c.record(ctx, s, func(stored *localvolume.Standby) { stored.Images, stored.ImageError = s.images(), reasonOf(lack) })
}

func reasonOf(failure error) string {
	if failure == nil {
		return ""
	}
	return fmt.Sprintf("%.*s", maxReason, failure)
}

// record changes the stored standby of a step, if that step is still planned.
func (c Controller) record(ctx context.Context, s step, change func(*localvolume.Standby)) error {
	return c.Store.Update(ctx, func(tx *store.Tx) error {
		steps := plan(tx.View, time.Now())
		i := s.indexIn(steps)
		if ctx.Err() != nil || i < 0 {
			return nil
		}
		change(steps[i].standby)
		return volumes.PutStandby(tx, steps[i].standby)
	})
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
	if names := s.standby.Volumes(); s.action == remove && len(names) > 0 {
		_ = c.Engines.Discard(ctx, c.homeOf(names[0]).ID, s.standby.ID, "") // or else its snapshot there expires
	}
	return c.Store.Update(ctx, write)
}

func (c Controller) homeOf(volume string) localvolume.Node {
	return cmp.Or(volumes.Get(c.Store.View(), volume), &localvolume.Record{}).Node
}

// checkHomes returns an error if a home does not confirm that it has the data. Its record may not show a loss yet.
func (c Controller) checkHomes(ctx context.Context, s *localvolume.Standby) error {
	for name, token := range s.Tokens {
		home := c.homeOf(name)
		if found, err := c.Engines.Inspect(ctx, home.ID, name); err != nil || found.Token != token {
			return cmp.Or(err, fmt.Errorf("volume %s has vanished from %s", name, home))
		}
	}
	return nil
}
