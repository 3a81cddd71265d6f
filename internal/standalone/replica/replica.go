// Package replica makes `skep manage` one of several replicas: it takes part in the election, forwards
// requests to the primary, and copies what it needs to reschedule containers after a failover.
package replica

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/standalone/election"
	"github.com/skep/skep/internal/standalone/kvstore"
	"github.com/skep/skep/internal/standalone/kvstore/stores"
	"github.com/skep/skep/internal/standalone/leaderproxy"
)

// Config configures a Replica.
type Config struct {
	TTL       time.Duration // of the leader lease
	Advertise string        // host:port at which other managers reach this one
	Discovery string        // URL of the store that holds the election
	Opts      map[string]string
}

// Replica runs the leader election of a manager and forwards requests to the primary.
type Replica struct {
	cfg      Config
	election *election.Election
	store    kvstore.Store
	logger   *slog.Logger
}

// Open opens the store of the election. The caller must call Close.
func Open(cfg Config, logger *slog.Logger) (*Replica, error) {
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
	return &Replica{cfg: cfg, election: e, store: store, logger: logger}, nil
}

// Close closes the store of the election.
func (r *Replica) Close() {
	if err := r.store.Close(); err != nil {
		r.logger.Warn("closing the leader election store failed", "err", err)
	}
}

// handoverTimeout is how long a stopping primary keeps its lease so that write requests in progress can
// finish. A request that takes longer has already been sent to its engine and continues there;
// waiting for it would leave the cluster without a primary that accepts requests.
const handoverTimeout = time.Second

// Handler returns the API of this manager: the routers while it is the primary, otherwise a proxy to
// the primary. run takes part in the election until ctx is done. When stopping is done, this manager
// resigns while requests may still be in progress.
func (r *Replica) Handler(
	c *multiengine.Cluster, dial engine.DialFunc, options dockerapi.Options, routers ...dockerapi.Router,
) (_ http.Handler, run func(ctx, stopping context.Context)) {
	local := serveStranded(c, dockerapi.Routes(options, routers...))
	h := leaderproxy.New(leaderproxy.Config{
		Election: r.election, Local: local, Advertise: r.cfg.Advertise, Dial: dial,
		Wait: r.cfg.TTL + 10*time.Second, Ping: max(time.Second, r.cfg.TTL/4), Logger: r.logger, Writing: r.withTermGate,
	})
	// Forwarded requests pass the authorization plugins, the log and the metrics, too.
	return dockerapi.Guard(options, h), func(ctx, stopping context.Context) {
		var wg sync.WaitGroup
		defer wg.Wait()
		candidate, withdraw := context.WithCancel(ctx)
		defer withdraw()
		wg.Go(func() { r.syncStranded(ctx, c, dial) })
		wg.Go(func() { _ = h.Run(ctx) })
		wg.Go(func() { _ = r.election.Run(candidate) })
		select {
		case <-stopping.Done():
			quiet, cancel := context.WithTimeout(ctx, handoverTimeout)
			defer cancel()
			h.WaitForWrites(quiet)
		case <-ctx.Done():
		}
	}
}

// withTermGate returns a context under which write requests are not sent to engines once this
// manager has lost the lease that it holds now.
func (r *Replica) withTermGate(ctx context.Context) context.Context {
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

// Term gates the actions that the cluster starts by itself, like withTermGate, and reports whether
// this manager may act now. The context is created first, so that it belongs to this term or to
// none, even if another term begins in between.
func (r *Replica) Term(ctx context.Context) (_ context.Context, acting bool) {
	ctx = r.withTermGate(ctx)
	return ctx, r.election.IsPrimary()
}

// Role returns this manager's role and the primary's address, for `docker info`.
func (r *Replica) Role() (role, primary string) { return r.election.Role() }
