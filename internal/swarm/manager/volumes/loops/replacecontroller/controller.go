// Package replacecontroller carries out the stored operations that make other data current: moves, failovers, imports and
// restores. It runs only on the leader. docs/design/replacing-data.md has the design.
//
//	controller.go  the loop, which gives each operation a goroutine
//	operation.go   the steps that all kinds share
//	passes.go      the source of a plain move
//	standby.go     the source of a failover, and of a move to a standby
//	staged.go      the source of an import and of a restore
package replacecontroller

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/audit"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/manager/volumes/loops/precheck"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

const (
	// maxConcurrentMoves limits the plain moves that are in progress at a time. The others stay in the phase Checking.
	maxConcurrentMoves = 4
	// resultLifetime is how long a handover stays in the store after its end.
	resultLifetime = time.Minute
)

// Config configures a Controller. Without Engines, each operation is undone.
type Config struct {
	precheck.Checker
	// Audit receives the moves that no request has named.
	Audit  *audit.Log
	Logger *slog.Logger
}

// Controller carries out operations while this manager is the leader.
type Controller struct {
	precheck.Checker
	audit     *audit.Log
	log       *slog.Logger
	copySlots chan struct{}
}

// New returns a Controller. It does nothing until Run is called.
func New(cfg Config) *Controller {
	log := cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Controller{Checker: cfg.Checker, audit: cfg.Audit, log: log, copySlots: make(chan struct{}, maxConcurrentMoves)}
}

// Run works until ctx is done, and then returns nil. It returns an error if a write to the store fails, and may then be
// called again.
func (c *Controller) Run(ctx context.Context) error {
	var goroutines sync.WaitGroup
	defer goroutines.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changed := wake.New()
	goroutines.Go(func() { records.Watch(ctx, c.Store, changed, store.KindNode, store.KindResource) })
	running := map[string]context.CancelFunc{} // by the ID of the operation
	var expiry <-chan time.Time
	for {
		select {
		case <-changed:
		case <-expiry:
		case <-ctx.Done():
			return nil
		}
		if err := c.supervise(ctx, &goroutines, running); err != nil {
			return ignoreIfDone(ctx, err)
		}
		hasResults, err := c.removeResults(ctx)
		if err != nil {
			return ignoreIfDone(ctx, err)
		}
		expiry = nil
		if hasResults {
			expiry = time.After(resultLifetime)
		}
	}
}

func ignoreIfDone(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// supervise runs a goroutine for each operation, and ends those of the operations that have ended. It undoes an operation
// as soon as the store shows an obstacle, so that no request to a dead node holds it up.
func (c *Controller) supervise(ctx context.Context, goroutines *sync.WaitGroup, running map[string]context.CancelFunc) error {
	view := c.Store.View()
	all := records.Operations(view)
	for id, cancel := range running {
		if !slices.ContainsFunc(all, func(op *records.Operation) bool { return op.ID == id }) {
			cancel()
			delete(running, id)
		}
	}
	for _, op := range all {
		o := c.newOperation(op)
		var hasEnded bool
		err := panics.Contain(ctx, o.work, func(ctx context.Context) (err error) {
			hasEnded, err = o.failIfBlocked(ctx, view, running[op.ID] != nil)
			return err
		})
		if err != nil && !panics.Is(err) { // after a panic, the operation's own goroutine meets the obstacle
			return err
		}
		if !hasEnded && c.Engines != nil && running[op.ID] == nil {
			working, cancel := context.WithCancel(ctx)
			running[op.ID] = cancel
			goroutines.Go(func() {
				panics.LoopFor(working, "finish an operation", o.work.Object, func(working context.Context) { o.run(working, ctx) })
			})
		}
	}
	return nil
}

// failIfBlocked fails the operation if the store shows an obstacle, and reports whether that has ended it.
func (o *operation) failIfBlocked(ctx context.Context, view *store.View, isRunning bool) (hasEnded bool, _ error) {
	obstacle := replacement.Obstacle(view, o.Operation)
	if o.Engines == nil {
		obstacle = errors.New("this manager has no access to the engines of nodes")
	}
	if obstacle == nil || isRunning && !o.MayUndo() {
		return false, nil
	}
	return o.fail(ctx, obstacle)
}

// removeResults removes the handovers that have ended long enough ago, and reports whether others are left. A time in the
// future is from a leader with a wrong clock.
func (c *Controller) removeResults(ctx context.Context) (hasResults bool, _ error) {
	for _, h := range records.Handovers(c.Store.View()) {
		if h.Ended.IsZero() {
			continue
		}
		if time.Since(h.Ended).Abs() < resultLifetime {
			hasResults = true
			continue
		}
		err := c.Store.Update(ctx, func(tx *store.Tx) error { return records.DeleteJSON(tx, localvolume.HandoverKind, h.ID) })
		if err != nil {
			return false, err
		}
	}
	return hasResults, nil
}
