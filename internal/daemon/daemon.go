package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/daemon/metrics"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/lib/audit"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/version"
	"github.com/skep/skep/internal/swarm/agent/executor/docker"
	"github.com/skep/skep/internal/swarm/agent/ingress"
	"github.com/skep/skep/internal/swarm/engineproxy"
	"github.com/skep/skep/internal/swarm/network"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/swarmapi"
)

// DaemonConfig configures `skep daemon`.
type DaemonConfig struct {
	ServerConfig
	// Engine is the address of the local engine: unix:///path or tcp://host:port.
	Engine string
	// RunDir holds the secrets of tasks, in memory only, and the socket through which tasks
	// reach the swarm's API. The engine must see it under the same path.
	RunDir string
	// PreferLocalImages skips the registry lookup for images that the engine already has.
	PreferLocalImages bool
	// EngineAPI limits which requests the swarm's managers may send to the engine.
	EngineAPI engineproxy.Access
	// AuditLog is the file in which the node records changes and denied requests; empty disables the log.
	AuditLog string
	// NodeNames is passed to cluster.Config for the engines of all nodes.
	NodeNames bool
	Node      node.Config // Daemon sets the fields that depend on the local engine
	// Join, if set, is the swarm to join at startup. It is ignored if the node is already in a
	// swarm.
	Join   *node.JoinRequest
	Logger *slog.Logger
}

// Daemon serves the local engine as a node of a swarm until ctx is done. Before the node is in a
// swarm, requests go to the local engine.
func Daemon(ctx context.Context, cfg DaemonConfig) error {
	address, err := engine.ParseAddress(cfg.Engine)
	if err != nil {
		return fmt.Errorf("--engine: %w", err)
	}
	server, err := newAPIServer(cfg.ServerConfig, cfg.Logger)
	if err != nil {
		return err
	}
	server.metrics = metrics.New(version.Version, nil)
	if err := server.loadPlugins(ctx); err != nil {
		return err
	}
	defer server.close()
	view := newEngineView(address, server.credentials.Dial)
	if err := view.checkVersion(ctx); err != nil {
		return err
	}
	cfg.Node.Logger, cfg.Node.Joins = cfg.Logger, cfg.Join != nil
	cfg.Node.Describe = view.describe
	records, err := openAudit(cfg)
	if err != nil {
		return err
	}
	defer records.Close()
	cfg.Node.Audit = records
	c, err := assemble(cfg, server, address, records)
	if err != nil {
		return err
	}
	if err := server.open(); err != nil {
		return err
	}
	path, kept := filepath.Join(cfg.RunDir, taskSocket), false
	if c.socket, kept = server.openTaskSocket(path); c.socket != nil {
		c.executor.ServeSocket(path, !kept)
	}
	return serveNode(ctx, cfg, server, c)
}

func openAudit(cfg DaemonConfig) (*audit.Log, error) {
	if cfg.AuditLog == "" {
		return nil, nil
	}
	if err := os.MkdirAll(filepath.Dir(cfg.AuditLog), 0o700); err != nil {
		return nil, fmt.Errorf("--audit-log: %w", err)
	}
	return audit.Open(cfg.AuditLog, cfg.Logger)
}

// components are the parts of a running daemon other than its API server.
type components struct {
	node        *node.Node
	handler     *engineproxy.Proxy
	executor    *docker.Executor
	swarmEngine *swarmEngine
	dataPlane   *network.DataPlane // nil if this machine cannot run overlay networks
	// taskHandler serves the swarm API, but only the containers of this machine, as a manager of
	// Docker's swarm mode does. Programs that run on every node rely on that.
	taskHandler *engineproxy.Proxy
	socket      net.Listener // on which tasks reach taskHandler; nil if it could not be opened
}

// engineAPIGrace is how long requests of managers to the local engine may continue when the node
// stops.
const engineAPIGrace = 50 * time.Millisecond

// taskRecoveryTime is slightly longer than it takes to rediscover the node's tasks after skep
// has started. Until then the load balancing rules in the kernel stay unchanged.
const taskRecoveryTime = 3 * time.Second

// assemble creates the components. Some of them refer to each other, but only once they run.
func assemble(cfg DaemonConfig, server *apiServer, address engine.Address, records *audit.Log) (c components, err error) {
	options := server.options(nil) // the API version is the engine's
	options.Server = "skep/" + version.Version + " (linux)"
	options.Audit = dockerapi.Audit{Log: records, Via: audit.ViaAPI}
	c.swarmEngine, err = newSwarmEngine(swarmEngineConfig{
		Own: address, Offered: cfg.EngineAPI != engineproxy.None, Dial: server.credentials.Dial,
		Strategy: cfg.Node.Strategy, NodeNames: cfg.NodeNames, Options: options, Logger: cfg.Logger,
	})
	if err != nil {
		return c, err
	}
	tasks := docker.Config{
		Address: cfg.Engine, Dial: server.credentials.Dial, Files: filepath.Join(cfg.RunDir, "files"),
		PreferLocal: cfg.PreferLocalImages, Logger: cfg.Logger,
		Bring: func(ctx context.Context, t *swarmv1.Task) (string, error) { return c.node.BringImage(ctx, t) },
	}
	tasks.Ingress = ingress.New(ingress.Config{
		Logger: cfg.Logger,
		AwaitTasks: func(ctx context.Context) {
			if backoff.Sleep(ctx, taskRecoveryTime) == nil && c.dataPlane != nil {
				c.dataPlane.AwaitTasks(ctx)
			}
		},
		Forward: func(all map[ingress.Port]ingress.PortTargets) {
			if c.dataPlane != nil {
				c.dataPlane.ForwardPorts(all)
			}
		},
	})
	if c.dataPlane = openNetworks(cfg, tasks.Ingress); c.dataPlane != nil {
		tasks.Carrier, cfg.Node.Networks = c.dataPlane, networks{c.dataPlane}
	}
	c.executor, err = docker.New(tasks)
	if err != nil {
		return c, err
	}
	cfg.Node.Executor, cfg.Node.Others, cfg.Node.Bring = c.executor, c.swarmEngine.reservations, c.swarmEngine.copyImage
	cfg.Node.Measure = c.swarmEngine.measure
	cfg.Node.EngineAPI.Access = string(cfg.EngineAPI)
	if cfg.EngineAPI != engineproxy.None {
		cfg.Node.EngineAPI.Serve = func(ctx context.Context, managers net.Listener) {
			s := dockerapi.NewServer(c.handler.ManagerHandler(cfg.EngineAPI), cfg.Logger)
			// A stopping node has no session any more, and managers notice that within seconds.
			s.Grace = engineAPIGrace
			if err := s.Serve(ctx, managers); err != nil {
				cfg.Logger.Error("cannot serve the engine API to managers any more", "err", err)
			}
		}
	}
	c.node = node.New(cfg.Node)
	provide := func(ctx context.Context, name string) (func(), error) {
		return c.executor.Provide(ctx, name, c.node.FindNetwork)
	}
	c.swarmEngine.node, c.swarmEngine.createNetwork = c.node, provide
	server.metrics.Watch(func() metrics.Swarm { return swarmMetrics(c.node) })
	proxy := engineproxy.Config{
		Engine: cfg.Engine, TLS: server.credentials.Client(), Node: swarmNode{c.node}, Networks: provide, Doctor: networkDoctor(c), Options: options, Logger: cfg.Logger,
	}
	forTasks := proxy
	forTasks.Options.Audit.Via = audit.ViaTasks
	if c.taskHandler, err = engineproxy.New(forTasks); err != nil {
		return c, err
	}
	proxy.SwarmEngine = c.swarmEngine
	c.handler, err = engineproxy.New(proxy)
	return c, err
}

// serveNode runs the components until ctx is done and the API server has stopped. They stop
// after it, because requests in progress need them.
func serveNode(ctx context.Context, cfg DaemonConfig, server *apiServer, c components) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	serving, served := context.WithCancel(context.WithoutCancel(ctx))
	defer served()
	var wg sync.WaitGroup
	for _, run := range []func(context.Context) error{c.node.Run, c.handler.Run, c.taskHandler.Run, c.executor.Run} {
		wg.Go(func() {
			if err := run(serving); err != nil {
				stop(err)
			}
		})
	}
	wg.Go(func() { c.swarmEngine.run(serving) })
	if c.dataPlane != nil {
		wg.Go(func() {
			if err := c.dataPlane.Run(serving); err != nil {
				cfg.Logger.Error("overlay networks have stopped working on this node; restart skep", "err", err)
			}
		})
	}
	wg.Go(func() { returnMemory(serving) })
	if cfg.Join != nil {
		wg.Go(func() { joinAtStart(ctx, c.node, *cfg.Join, cfg.Logger) })
	}
	var answering sync.WaitGroup
	if c.socket != nil {
		answering.Go(func() { server.serveTasks(ctx, c) })
	}
	err := server.serve(ctx, c.handler)
	if cause := context.Cause(ctx); err == nil && cause != nil && !errors.Is(cause, context.Canceled) {
		err = cause
	}
	stop(nil)
	answering.Wait()
	served()
	wg.Wait()
	return err
}

// joinRetry is the time between attempts to join a swarm at startup.
const joinRetry = 10 * time.Second

// joinAtStart joins the swarm given by flags, unless the node is already in one. It retries,
// because machines often start at the same time and the manager may not be up yet.
func joinAtStart(ctx context.Context, here *node.Node, r node.JoinRequest, logger *slog.Logger) {
	for {
		err := here.Join(ctx, r)
		switch {
		case err == nil:
			logger.Info("this node has joined the swarm", "node", here.Local().NodeID)
			return
		case errors.Is(err, node.ErrInSwarm), errors.Is(err, node.ErrJoinTimeout), ctx.Err() != nil:
			return // already in a swarm, or the node keeps trying by itself
		case errors.Is(err, node.ErrManagedByDocker):
			logger.Error("this node cannot join the swarm", "err", err)
			return // each retry would add a node to that swarm and remove it again
		}
		logger.Error("joining the swarm failed; retrying", "err", err, "in", joinRetry)
		if backoff.Sleep(ctx, joinRetry) != nil {
			return
		}
	}
}

// swarmNode adapts node.Node to the interface that the API handlers need.
type swarmNode struct{ *node.Node }

var _ swarmapi.Node = swarmNode{}

func (n swarmNode) Local() swarmapi.LocalState {
	l := n.Node.Local()
	return swarmapi.LocalState{
		State: swarmapi.State(l.State), NodeID: l.NodeID, NodeAddr: l.NodeAddr, Error: l.Error, Manager: l.Manager, Remotes: l.Remotes,
	}
}

func (n swarmNode) Init(ctx context.Context, r swarmapi.InitRequest) (string, error) {
	return n.Node.Init(ctx, node.InitRequest(r))
}

func (n swarmNode) Join(ctx context.Context, r swarmapi.JoinRequest) error {
	return n.Node.Join(ctx, node.JoinRequest(r))
}
