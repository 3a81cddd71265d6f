package daemon

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/skep/skep/internal/daemon/apiserver"
	"github.com/skep/skep/internal/daemon/metrics"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/containers"
	"github.com/skep/skep/internal/multiengine/info"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/reschedulestore"
	"github.com/skep/skep/internal/multiengine/router"
	"github.com/skep/skep/internal/standalone/discovery"
	"github.com/skep/skep/internal/standalone/noswarm"
	"github.com/skep/skep/internal/standalone/replica"
)

// ManageConfig configures `skep manage`.
type ManageConfig struct {
	Discovery discovery.Backend
	Policy    *placement.Policy
	apiserver.Config
	Logger *slog.Logger

	CreateRetry            int
	RefreshMin, RefreshMax time.Duration
	FailureRetry           int

	// RefreshNodeFilter refreshes an engine before a list request with the filter node=.
	// RefreshNameFilter refreshes all engines before a list request with the filter name= of
	// that name.
	RefreshNodeFilter bool
	RefreshNameFilter string
	// NodeNames is passed to multiengine.Config.
	NodeNames bool
	// StandaloneSwarm is passed to multiengine.Config.
	StandaloneSwarm bool

	// StateDir holds the state that must survive a restart; empty disables that. A directory
	// that cannot be used is an error only if StateRequired is set.
	StateDir      string
	StateRequired bool
	// DiscoveryURL is the URL of Discovery as the user wrote it.
	DiscoveryURL string
	// Replication is nil for a single manager.
	Replication *replica.Config
}

// Manage serves the discovered engines as one Docker API on all hosts until ctx is done.
func Manage(ctx context.Context, cfg ManageConfig) error {
	credentials, err := apiserver.LoadCredentials(cfg.TLS)
	if err != nil {
		return err
	}
	clusterConfig := multiengine.Config{
		Policy: cfg.Policy, Dial: credentials.Dial, Logger: cfg.Logger, CreateRetry: cfg.CreateRetry,
		RefreshMin: cfg.RefreshMin, RefreshMax: cfg.RefreshMax, FailureRetry: cfg.FailureRetry,
		Experimental: cfg.Experimental, NodeNames: cfg.NodeNames, StandaloneSwarm: cfg.StandaloneSwarm,
		ListRefresh: containers.ListRefresh{ByNode: cfg.RefreshNodeFilter, Name: cfg.RefreshNameFilter},
	}
	known, err := openRescheduleStore(cfg)
	if err != nil {
		return err
	}
	if known != nil {
		defer known.Close()
		clusterConfig.RescheduleStore, clusterConfig.ImageRecords = known, known
	}
	var replicated *replica.Replica // nil for a single manager
	if cfg.Replication != nil {
		replicated, err = replica.Open(*cfg.Replication, cfg.Logger)
		if err != nil {
			return err
		}
		defer replicated.Close()
		clusterConfig.Term, clusterConfig.Role = replicated.Term, replicated.Role
	}
	cluster, err := multiengine.New(clusterConfig)
	if err != nil {
		return err
	}
	registry := metrics.New(info.ServerVersion, clusterCounts{cluster})
	server, err := apiserver.New(ctx, cfg.Config, credentials, registry, cfg.Logger)
	if err != nil {
		return err
	}
	defer server.Close()
	if err := server.Open(); err != nil {
		return err
	}

	var wg sync.WaitGroup
	defer wg.Wait()
	// The cluster stops after the API server, because requests in progress still need the engines.
	serving, served := context.WithCancel(context.WithoutCancel(ctx))
	defer served()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lists := make(chan []string)
	wg.Go(func() { watchDiscovery(ctx, cfg, lists) })
	wg.Go(func() { cluster.Run(serving, lists) })
	options, routers := server.Options(cluster.APIVersion), ManageRouters(cluster)
	options.CutExecs = dockerapi.NewCutExecs("", cfg.Logger)
	if replicated == nil {
		return server.Serve(ctx, dockerapi.NewHandler(options, routers...))
	}
	handler, elect := replicated.Handler(cluster, credentials.Dial, options, routers...)
	wg.Go(func() { elect(serving, ctx) })
	return server.Serve(ctx, handler)
}

// openRescheduleStore opens the database in which this manager remembers its containers across
// restarts. It returns nil if there is no state directory. Each discovery URL has its own file,
// because containers of one cluster must not be rescheduled into another.
func openRescheduleStore(cfg ManageConfig) (*reschedulestore.Store, error) {
	if cfg.StateDir == "" {
		return nil, nil
	}
	sum := sha256.Sum256([]byte(cfg.DiscoveryURL))
	known, err := reschedulestore.Open(filepath.Join(cfg.StateDir, "manage", hex.EncodeToString(sum[:6])+".db"))
	switch {
	case err == nil:
		return known, nil
	case cfg.StateRequired:
		return nil, fmt.Errorf("--state-dir: %w", err)
	}
	cfg.Logger.Warn("cannot store container state; after a restart, this manager cannot reschedule containers of engines that are down at that time; set --state-dir to a directory of its own", "err", err)
	return nil, nil
}

// ManageRouters returns the routers of `skep manage`.
func ManageRouters(c *multiengine.Cluster) []dockerapi.Router {
	return append(router.All(c), noswarm.New())
}

// watchDiscovery sends the engine addresses found by discovery to lists until ctx is done.
// Discovery errors are logged, and the known engines are kept.
func watchDiscovery(ctx context.Context, cfg ManageConfig, lists chan<- []string) {
	for update := range cfg.Discovery.Watch(ctx) {
		if update.Err != nil {
			cfg.Logger.Error("discovery failed; keeping the known engines", "err", update.Err)
			continue
		}
		addresses := make([]string, len(update.Entries))
		for i, entry := range update.Entries {
			addresses[i] = entry.String()
		}
		select {
		case lists <- addresses:
		case <-ctx.Done():
		}
	}
}
