package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/standalone/election"
	"github.com/skep/skep/internal/standalone/kvstore"
	"github.com/skep/skep/internal/standalone/kvstore/stores"
	"github.com/skep/skep/internal/standalone/leaderproxy"
)

// Replication configures a manager that is one of several replicas.
type Replication struct {
	TTL       time.Duration // of the leader lease
	Advertise string        // host:port at which other managers reach this one
	Discovery string        // URL of the store that holds the election
	Opts      map[string]string
}

// replication runs the leader election of a manager and forwards requests to the primary. It is
// nil for a single manager.
type replication struct {
	cfg      Replication
	election *election.Election
	store    kvstore.Store
	logger   *slog.Logger
}

func newReplication(cfg *Replication, logger *slog.Logger) (*replication, error) {
	if cfg == nil {
		return nil, nil
	}
	scheme, rest, _ := strings.Cut(cfg.Discovery, "://")
	store, prefix, err := stores.Open(scheme, rest, cfg.Opts, logger)
	if err != nil {
		return nil, fmt.Errorf("open the leader election store: %w", err)
	}
	e, err := election.New(election.Config{
		Store: store, Prefix: prefix, Advertise: cfg.Advertise, TTL: cfg.TTL, Logger: logger,
	})
	if err != nil {
		store.Close()
		return nil, err
	}
	return &replication{cfg: *cfg, election: e, store: store, logger: logger}, nil
}

func (r *replication) close() {
	if r == nil {
		return
	}
	if err := r.store.Close(); err != nil {
		r.logger.Warn("closing the leader election store failed", "err", err)
	}
}

// handoverTimeout is how long a stopping primary keeps its lease so that write requests in progress can
// finish. A request that takes longer has already been sent to its engine and continues there;
// waiting for it would leave the cluster without a primary that accepts requests.
const handoverTimeout = time.Second

// handler returns the handler of this manager: local while it is the primary, otherwise a proxy to
// the primary. Its goroutines end with ctx and are added to wg. When stopping is done, this
// manager resigns while requests may still be in progress.
func (r *replication) handler(ctx, stopping context.Context, wg *sync.WaitGroup, c *multiengine.Cluster, local http.Handler, dial engine.DialFunc) http.Handler {
	local = serveStranded(c, local)
	wg.Go(func() { r.syncStranded(ctx, c, dial) })
	h := leaderproxy.New(leaderproxy.Config{
		Election: r.election, Local: local, Advertise: r.cfg.Advertise, Dial: dial,
		Wait: r.cfg.TTL + 10*time.Second, Ping: max(time.Second, r.cfg.TTL/4), Logger: r.logger, Writing: r.withTermGate,
	})
	wg.Go(func() { _ = h.Run(ctx) })
	candidate, withdraw := context.WithCancel(ctx)
	wg.Go(func() { _ = r.election.Run(candidate) })
	wg.Go(func() {
		defer withdraw()
		select {
		case <-stopping.Done():
			quiet, cancel := context.WithTimeout(ctx, handoverTimeout)
			defer cancel()
			h.WaitForWrites(quiet)
		case <-ctx.Done():
		}
	})
	return h
}

// withTermGate returns a context under which write requests are not sent to engines once this
// manager has lost the lease that it holds now.
func (r *replication) withTermGate(ctx context.Context) context.Context {
	term := r.election.TermContext()
	return engine.WithPrecondition(ctx, func() error {
		if err := context.Cause(term); err != nil {
			return err
		}
		// Compare the clock, too: the goroutine that ends the term may not have run yet.
		if !r.election.IsPrimary() {
			return election.ErrNotPrimary
		}
		return nil
	})
}

// term is withTermGate for actions that the cluster starts by itself. It also reports whether
// this manager may act now. The context is created first, so that it belongs to this term or to
// none, even if another term begins in between.
func (r *replication) term(ctx context.Context) (_ context.Context, acting bool) {
	ctx = r.withTermGate(ctx)
	return ctx, r.election.IsPrimary()
}
