package allocator

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/reported"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// Config configures an [Allocator]. Logger is optional.
type Config struct {
	Store *store.Store
	// Subnets returns the subnets that this machine uses; may be nil. The ingress network is allocated before
	// any node has reported its own.
	Subnets func() []netip.Prefix
	Logger  *slog.Logger
}

// Allocator allocates network resources while this manager leads.
type Allocator struct {
	swarmv1.UnimplementedResourceAllocatorServer

	store   *store.Store
	log     *slog.Logger
	now     func() time.Time
	subnets func() []netip.Prefix
	// writes limits how fast nodes create and rename attachments.
	writes reported.Limiter

	mu sync.Mutex // guards the allocations; in transactions it is locked last
	// nil until they are needed.
	allocations *allocations
}

var _ swarmv1.ResourceAllocatorServer = (*Allocator)(nil)

// New returns an allocator. Call Run to start it.
func New(cfg Config) *Allocator {
	a := &Allocator{store: cfg.Store, log: cfg.Logger, now: time.Now, subnets: cfg.Subnets}
	a.log = cmp.Or(a.log, slog.New(slog.DiscardHandler))
	return a
}

// Run allocates resources for networks, services and nodes, and releases them when they are no
// longer used, until ctx is canceled. It must run only while this manager leads, and may be called
// again.
func (a *Allocator) Run(ctx context.Context) error {
	_, watch := a.store.Watch(store.KindNetwork, store.KindService, store.KindTask, store.KindNode, store.KindCluster)
	defer watch.Close()
	// The allocations may come from transactions that are lost with the leadership.
	defer a.reset()
	todo, err := a.begin(ctx)
	for err == nil {
		if err = a.work(ctx, todo); err == nil {
			err = a.follow(ctx, watch, todo)
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// begin loads the allocations from the store, and returns the objects to check.
func (a *Allocator) begin(ctx context.Context) (*workQueue, error) {
	todo := newWorkQueue()
	// Update returns when the state that it has read is committed.
	err := a.store.Update(ctx, func(tx *store.Tx) error {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.load(tx.View)
		todo.all(tx.View)
		return nil
	})
	return todo, err
}

// load reads the allocations from the store. The caller must hold a.mu.
func (a *Allocator) load(view *store.View) {
	al, err := load(view, a.now())
	if err != nil {
		a.log.Error("networks of the swarm overlap, and some cannot run tasks: remove and recreate them", "err", err)
	}
	al.ownSubnets = a.subnets
	a.allocations = al
}

func (a *Allocator) reset() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.allocations = nil
}

// Attach allocates addresses for a task on its node, and sets the task's endpoint. The caller must
// own the task. Attach may also add attachments to the node in tx, one for each network that is new
// to it. It allocates everything or nothing; an error tells the user why the task has to wait.
//
// If tx fails, Attach can be called again for the same task.
func (a *Allocator) Attach(tx *store.Tx, t *swarmv1.Task) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.allocationsFor(tx).attach(tx, t, a.now())
}

// allocationsFor returns allocations that match the store as tx sees it. The caller must hold a.mu.
func (a *Allocator) allocationsFor(tx *store.Tx) *allocations {
	if a.allocations == nil || a.allocations.stale.Load() {
		a.load(tx.View)
		a.allocations.invalidateOnDiscard(tx) // they include the changes of tx
	}
	return a.allocations
}

// follow waits for commits, or until a node's unused address expires, and adds the affected objects
// to todo.
func (a *Allocator) follow(ctx context.Context, watch *store.Watch, todo *workQueue) error {
	waiting, cancel := a.untilIdle(ctx)
	defer cancel()
	commit, err := watch.Next(waiting)
	// Process all commits that have arrived meanwhile together.
	cancel()
	for err == nil {
		a.onCommit(commit, todo)
		commit, err = watch.Next(waiting)
	}
	if ctx.Err() != nil || !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	todo.addIdle(a.allocations, a.now())
	return nil
}

func (a *Allocator) untilIdle(ctx context.Context) (context.Context, context.CancelFunc) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.allocations.idle) == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithDeadline(ctx, a.allocations.idle[0].since.Add(idleTimeout))
}
