package daemon

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/skep/skep/internal/daemon/metrics"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/containers"
	"github.com/skep/skep/internal/multiengine/info"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/router/build"
	"github.com/skep/skep/internal/multiengine/router/container"
	"github.com/skep/skep/internal/multiengine/router/exec"
	"github.com/skep/skep/internal/multiengine/router/image"
	"github.com/skep/skep/internal/multiengine/router/network"
	"github.com/skep/skep/internal/multiengine/router/system"
	"github.com/skep/skep/internal/multiengine/router/volume"
	"github.com/skep/skep/internal/standalone/discovery"
	"github.com/skep/skep/internal/standalone/noswarm"
)

// ManageConfig configures `skep manage`.
type ManageConfig struct {
	Discovery discovery.Backend
	Policy    *placement.Policy
	ServerConfig
	Logger *slog.Logger

	CreateRetry            int
	RefreshMin, RefreshMax time.Duration
	FailureRetry           int

	// RefreshNodeFilter refreshes an engine before a list request with the filter node=.
	// RefreshNameFilter refreshes all engines before a list request with the filter name= of
	// that name.
	RefreshNodeFilter bool
	RefreshNameFilter string
	// NodeNames is passed to cluster.Config.
	NodeNames bool
	// StandaloneSwarm is passed to cluster.Config.
	StandaloneSwarm bool

	// StateDir holds the state that must survive a restart; empty disables that. A directory
	// that cannot be used is an error only if StateRequired is set.
	StateDir      string
	StateRequired bool
	// DiscoveryURL is the URL of Discovery as the user wrote it.
	DiscoveryURL string
	// Replication is nil for a single manager.
	Replication *Replication
}

// manager is a running `skep manage`.
type manager struct {
	*apiServer
	cfg         ManageConfig
	cluster     *multiengine.Cluster
	replication *replication // nil for a single manager
}

// Manage serves the discovered engines as one Docker API on all hosts until ctx is done.
func Manage(ctx context.Context, cfg ManageConfig) error {
	p, err := newAPIServer(cfg.ServerConfig, cfg.Logger)
	if err != nil {
		return err
	}
	m := &manager{apiServer: p, cfg: cfg}
	clusterConfig := multiengine.Config{
		Policy: cfg.Policy, Dial: m.credentials.Dial, Logger: cfg.Logger, CreateRetry: cfg.CreateRetry,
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
		clusterConfig.RescheduleStore = known
	}
	if m.replication, err = newReplication(cfg.Replication, cfg.Logger); err != nil {
		return err
	}
	defer m.replication.close()
	if r := m.replication; r != nil {
		clusterConfig.Term, clusterConfig.Role = r.term, r.election.Role
	}
	if m.cluster, err = multiengine.New(clusterConfig); err != nil {
		return err
	}
	m.metrics = metrics.New(info.ServerVersion, clusterCounts{m.cluster})
	if err := m.loadPlugins(ctx); err != nil {
		return err
	}
	defer m.apiServer.close()
	return m.run(ctx)
}

// run opens the listeners and runs all components until ctx is done or one of them fails.
func (m *manager) run(ctx context.Context) error {
	if err := m.open(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	// The cluster stops after the API server, because requests in progress still need the
	// engines.
	serving, served := context.WithCancel(context.WithoutCancel(ctx))
	defer served()
	lists := make(chan []string)
	handler := m.handler(serving, ctx, &wg)
	wg.Go(func() { watchDiscovery(ctx, m.cfg, lists) })
	wg.Go(func() { m.cluster.Run(serving, lists) })
	err := m.serve(ctx, handler)
	cancel()
	served()
	wg.Wait()
	return err
}

// clusterCounts adapts a cluster to metrics.Source.
type clusterCounts struct{ *multiengine.Cluster }

var _ metrics.Source = clusterCounts{}

func (c clusterCounts) Counts() metrics.Counts { return metrics.Counts(c.Stats()) }

// handler returns the handler of the API endpoint.
func (m *manager) handler(ctx, stopping context.Context, wg *sync.WaitGroup) http.Handler {
	options, routers := m.options(m.cluster.APIVersion), ManageRouters(m.cluster)
	if m.replication == nil {
		return dockerapi.NewHandler(options, routers...)
	}
	// Forwarded requests pass the authorization plugins, the log and the metrics, too.
	return dockerapi.Guard(options, m.replication.handler(ctx, stopping, wg, m.cluster, dockerapi.Routes(options, routers...), m.credentials.Dial))
}

// ManageRouters returns the routers of `skep manage`.
func ManageRouters(c *multiengine.Cluster) []dockerapi.Router {
	return append(virtualEngine(c), noswarm.New())
}

// virtualEngine returns the routers that present many engines as one.
func virtualEngine(c *multiengine.Cluster) []dockerapi.Router {
	return []dockerapi.Router{
		system.New(c),
		container.New(c),
		exec.New(c),
		image.New(c),
		build.New(c),
		network.New(c),
		volume.New(c),
	}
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
