package dispatcher

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/manager/leaderstate"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

var errStopped = status.Error(codes.Aborted, "dispatcher is stopped: this manager does not lead")

// Config configures a [Dispatcher]. Store and Members are required.
type Config struct {
	Store *store.Store
	// Members returns the managers that nodes may connect to, with their weights. It must not
	// block.
	Members func() []*swarmv1.WeightedPeer
	// Leader finds the manager that heartbeats are passed to; nil means this one.
	Leader rpc.Leader
	// Predecessor returns the node ID of the manager that has transferred leadership to this one, or "". It may be nil.
	Predecessor func() string
	// NodeID is this manager's node ID. It is recorded as AppliedBy in task statuses.
	NodeID string
	// Started is called with the time from a task's creation until it ran. It must not block, and
	// may be nil.
	Started func(took time.Duration)
	Logger  *slog.Logger
}

// Dispatcher implements SwarmKit's Dispatcher service while this manager leads.
type Dispatcher struct {
	swarmv1.UnimplementedDispatcherServer
	skepv1.UnimplementedHeartbeatsServer
	skepv1.UnimplementedStatusesServer
	cfg       Config
	createdAt time.Time
	leader    leaderstate.Value[leaderState] // set while Run runs
	previous  previousPeriod
	relay     relay
}

var _ swarmv1.DispatcherServer = (*Dispatcher)(nil)

// New returns a dispatcher that rejects calls until Run is called.
func New(cfg Config) *Dispatcher {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Started == nil {
		cfg.Started = func(time.Duration) {}
	}
	if cfg.Predecessor == nil {
		cfg.Predecessor = func() string { return "" }
	}
	return &Dispatcher{cfg: cfg, createdAt: time.Now()}
}

// Run serves sessions until ctx is canceled, which must happen when this manager stops leading. It
// may be called again.
func (d *Dispatcher) Run(ctx context.Context) error {
	r := newLeaderState(d.cfg, &d.previous)
	defer close(r.done)
	_, watch := r.cfg.Store.Watch(store.KindNode, store.KindCluster, store.KindTask)
	defer watch.Close()
	grace := r.grace()
	if time.Since(d.createdAt) < restartWindow {
		grace = max(grace, restartGrace)
	}
	r.takeOver(grace)
	d.leader.Set(r)
	defer d.leader.Set(nil)

	group, ctx := panics.NewGroup(ctx)
	group.Go(func() error { return r.nodeWriter.run(ctx) })
	group.Go(func() error { return r.statusWriter.run(ctx) })
	group.Go(func() error { return r.orphanTasks(ctx) })
	group.Go(func() error { return r.monitorHeartbeats(ctx) })
	group.Go(func() error { return r.watchStore(ctx, watch) })
	return group.Wait()
}

// PeriodChanged records the current heartbeat period. It must be called on every manager, leader or
// not, when the cluster's settings may have changed: a new leader must allow for the period that
// nodes learned from the previous one.
func (d *Dispatcher) PeriodChanged() {
	view := d.cfg.Store.View()
	d.previous.record(time.Now(), period(view.Cluster(), view.Nodes.Len(), false))
}

// currentLeader returns the state of the current leadership term. It waits a short time for a term
// that is about to start, and returns errStopped if none does.
func (d *Dispatcher) currentLeader(ctx context.Context) (*leaderState, error) {
	if r := d.leader.Wait(ctx); r != nil {
		return r, nil
	}
	return nil, errStopped
}
