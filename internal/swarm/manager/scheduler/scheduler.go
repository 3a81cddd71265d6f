package scheduler

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/startorder"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// Network allocates addresses and ports for tasks.
type Network interface {
	// Attach sets t.Networks and t.Endpoint for the node t.NodeId, and may update that node's
	// attachments in tx. t is a copy that Attach may modify. On error, Attach changes nothing, and the
	// task stays pending with the error's text in its status.
	Attach(tx *store.Tx, t *swarmv1.Task) error
}

// Config configures a Scheduler. Logger is optional.
type Config struct {
	Store   *store.Store
	Network Network
	// Others is optional.
	Others Others
	// Images is for forecasts. Without it, they take all images to be at hand.
	Images Images
	// Managers is for forecasts. It returns the members of Raft by their node IDs. Without it, each manager that is up votes.
	Managers func() map[string]*swarmv1.ManagerStatus
	// Confirmed is optional. Without it, each stored status counts.
	Confirmed startorder.Confirmed
	// Strategy is spread or binpack; empty means spread.
	Strategy string
	Volumes  localvolume.Settings
	Logger   *slog.Logger
}

// Scheduler assigns tasks to nodes while this manager is the leader.
type Scheduler struct {
	store     *store.Store
	network   Network
	others    Others
	images    Images
	managers  func() map[string]*swarmv1.ManagerStatus
	confirmed startorder.Confirmed
	strategy  nodeset.Strategy
	volumes   localvolume.Settings
	log       *slog.Logger
}

// New returns a Scheduler. It does nothing until Run is called.
func New(c Config) *Scheduler {
	s := &Scheduler{
		store: c.Store, network: c.Network, others: c.Others, images: c.Images, managers: c.Managers, confirmed: c.Confirmed,
		strategy: nodeset.Strategy(c.Strategy), volumes: c.Volumes, log: c.Logger,
	}
	if s.strategy != nodeset.Binpack {
		s.strategy = nodeset.Spread
	}
	if s.others == nil {
		s.others = noOthers{}
	}
	if s.confirmed == nil {
		s.confirmed = func(*swarmv1.Task) bool { return true }
	}
	s.log = cmp.Or(s.log, slog.New(slog.DiscardHandler))
	return s
}

// The delay between retries starts at minRetryDelay and doubles up to maxRetryDelay.
const (
	minRetryDelay = 50 * time.Millisecond
	maxRetryDelay = 5 * time.Second
)

// Run schedules tasks until ctx is done, and then returns nil. It may be called again.
func (s *Scheduler) Run(ctx context.Context) error {
	retry := backoff.Backoff{Min: minRetryDelay, Max: maxRetryDelay}
	for ctx.Err() == nil {
		began := time.Now()
		err := s.watchAndSchedule(ctx)
		if ctx.Err() != nil || errors.Is(err, store.ErrLagged) {
			continue
		}
		s.log.Warn("scheduling failed; retrying", "err", err)
		if time.Since(began) > maxRetryDelay {
			retry.Reset()
		}
		_ = retry.Wait(ctx)
	}
	return nil
}

// watchAndSchedule builds the cluster state from the store and runs rounds. It returns when ctx is done,
// a write fails, or the watch falls too far behind (store.ErrLagged).
func (s *Scheduler) watchAndSchedule(ctx context.Context) error {
	view, watch := s.store.Watch(
		store.KindNode, store.KindTask, store.KindService, store.KindNetwork, store.KindResource)
	defer watch.Close()
	cs := newClusterState(view, s.strategy, time.Now(), panics.CursorOf(ctx))
	cs.volumeSettings, cs.confirmed = s.volumes, s.confirmed
	for {
		held, changed := s.others.Held()
		cs.setNonTaskClaims(held)
		round := cs.plan(s.store.View(), time.Now())
		err := s.startVolumeMoves(ctx, cs, round.volumeMoves)
		switch {
		case err != nil:
		case len(round.updates) > 0:
			err = s.apply(ctx, cs, round)
		case len(round.moves) > 0:
			err = s.startMoves(ctx, round.moves)
		default:
			err = cs.wait(ctx, watch, round.requeueAt, changed)
		}
		if err != nil {
			return err
		}
		if err := cs.catchUp(watch); err != nil {
			return err
		}
	}
}

// wait blocks until a commit arrives, othersChanged is closed, or deadline passes. A zero deadline means none.
// If a commit arrives, wait applies it to cs.
func (cs *clusterState) wait(ctx context.Context, watch *store.Watch, deadline time.Time, othersChanged <-chan struct{}) error {
	waiting, stop := untilChange(ctx, othersChanged)
	defer stop()
	if !deadline.IsZero() {
		waiting, stop = context.WithDeadline(waiting, deadline)
		defer stop()
	}
	commit, err := watch.Next(waiting)
	if err != nil && ctx.Err() == nil && waiting.Err() != nil {
		return nil // the deadline passed, or othersChanged was closed
	}
	if err != nil {
		return err
	}
	cs.onCommit(commit, time.Now())
	return nil
}

// catchUp applies all queued commits to cs without blocking.
func (cs *clusterState) catchUp(watch *store.Watch) error {
	// With a canceled context, Next returns the queued commits and then fails instead of blocking.
	canceled, cancel := context.WithCancel(context.Background())
	cancel()
	for {
		commit, err := watch.Next(canceled)
		if errors.Is(err, context.Canceled) {
			return nil
		}
		if err != nil {
			return err
		}
		cs.onCommit(commit, time.Now())
	}
}
