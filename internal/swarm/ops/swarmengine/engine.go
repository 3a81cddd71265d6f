// Package swarmengine gives a manager access to the engines of all nodes, as one cluster. It feeds the nodes to
// package multiengine, and reports the containers of users back to the node's manager.
package swarmengine

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/lib/audit"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/swarm/manager/autoscaler"
	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/ops/swarmstate"
)

const (
	// readyTimeout is how long the first requests to a new manager wait until its engines have
	// been contacted.
	readyTimeout      = 5 * time.Second
	readyPollInterval = 10 * time.Millisecond
)

// Engine aggregates the engines of all nodes into one cluster while this node is a manager.
type Engine struct {
	cfg          Config
	node         *node.Node
	state        *swarmstate.State
	cluster      *multiengine.Cluster
	engines      directory
	reservations reservations
	volumes      *volumes

	mu    sync.Mutex
	ready chan struct{} // closed once all engines have been contacted; guarded by mu
}

// Config configures an Engine.
type Config struct {
	IncludesLocal bool            // managers may send requests to this node's engine
	Dial          engine.DialFunc // for engines with a network address
	// DialOwn connects the manager with this node ID to the API that its own node offers to managers.
	DialOwn   func(ctx context.Context, nodeID string) (net.Conn, error)
	Strategy  string
	NodeNames bool       // see multiengine.Config
	RunHere   bool       // see multiengine.Config
	Audit     *audit.Log // gets the changes that are sent to engines; may be nil
	Logger    *slog.Logger
}

// New returns the Engine of a node. It has no engines before Run.
func New(n *node.Node, cfg Config) (*Engine, error) {
	// No overcommit, as for the tasks of services.
	policy, err := placement.NewPolicy(cfg.Strategy, nil, 0)
	if err != nil {
		return nil, err
	}
	e := &Engine{cfg: cfg, node: n, ready: make(chan struct{})}
	inventories := newInventories(func(address string) *engine.Engine { return e.cluster.EngineAt(address) })
	e.volumes = &volumes{inventories: inventories, directory: &e.engines, dial: e.dialDaemon, copyImage: e.CopyImage}
	e.state = swarmstate.New(n, e.volumes)
	e.cluster, err = multiengine.New(multiengine.Config{
		Policy: policy, Logger: cfg.Logger, NodeAttributes: e.engines.attributes, Swarm: e.state, Dial: e.dial,
		NodeNames: cfg.NodeNames, OwnNode: func() string { return n.Local().NodeID },
		OnRequest: dockerapi.EngineRequests(cfg.Audit), OnChange: inventories.markChanged,
		RunHere: cfg.RunHere,
		// Only the leader reschedules containers of failed nodes.
		Term: func(ctx context.Context) (context.Context, bool) { return ctx, e.node.Leads() },
	})
	if err != nil {
		return nil, err
	}
	return e, nil
}

// dial connects to an engine: through the skep daemon of its node, or directly if the node runs without skep.
func (e *Engine) dial(ctx context.Context, network, target string) (net.Conn, error) {
	if network == engine.NodeNetwork {
		return e.dialDaemon(ctx, target)
	}
	return e.cfg.Dial(ctx, network, target)
}

// dialDaemon connects to the API that a node offers to managers.
//
// A manager uses that API for its own node too, and never the engine's socket. The API has routes and checks that
// the engine lacks, so with a shortcut the answer would depend on which manager was asked.
func (e *Engine) dialDaemon(ctx context.Context, nodeID string) (net.Conn, error) {
	if nodeID == e.node.Local().NodeID {
		return e.cfg.DialOwn(ctx, nodeID)
	}
	return e.node.DialEngine(ctx, nodeID)
}

// Run follows the nodes of the swarm until ctx is done.
func (e *Engine) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	lists := make(chan []string)
	wg.Go(func() { e.cluster.Run(ctx, lists) })
	wg.Go(func() {
		panics.Loop(ctx, "track reservations", func(ctx context.Context) { e.reservations.run(ctx, e.cluster, &e.engines) })
	})
	wg.Go(func() { panics.Loop(ctx, "list the volumes of engines", e.volumes.run) })
	for ctx.Err() == nil {
		changed := e.node.Changed()
		managing, over := context.WithCancel(ctx)
		var settling sync.WaitGroup
		first := true
		e.node.Machines(ctx, func(all []node.Machine) {
			panics.Loop(ctx, "follow the nodes", func(ctx context.Context) { e.updateNodes(ctx, all, lists) })
			if first {
				first = false
				settling.Go(func() { e.waitUntilReady(managing) })
				settling.Go(func() {
					panics.Loop(managing, "follow the records of containers", func(ctx context.Context) {
						e.state.FollowRecords(ctx, e.cluster.Rescheduler.Trigger)
					})
				})
			}
		})
		over()
		settling.Wait()
		if !first {
			e.updateNodes(ctx, nil, lists) // this node is not a manager any more
			e.resetReady()
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (e *Engine) updateNodes(ctx context.Context, all []node.Machine, lists chan<- []string) {
	addresses, others, changed := e.engines.update(all)
	if others || len(changed) > 0 {
		e.volumes.setNodes(e.engines.nodeIDs())
	}
	if others {
		select {
		case lists <- addresses:
		case <-ctx.Done():
		}
	}
	for _, address := range changed {
		e.cluster.NodeAttributesChanged(address)
	}
}

// waitUntilReady opens the API to users once every engine has answered or failed to, or after
// readyTimeout.
func (e *Engine) waitUntilReady(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	for !e.allContacted() && ctx.Err() == nil {
		_ = backoff.Sleep(ctx, readyPollInterval) // the loop checks ctx
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	close(e.ready)
}

// allContacted reports whether each engine has been contacted. The local engine must be one of
// them, even if a new swarm does not list this node yet.
func (e *Engine) allContacted() bool {
	_, listed := e.engines.addressOfNode(e.node.Local().NodeID)
	return (listed || !e.cfg.IncludesLocal) && e.cluster.Probed(slices.Collect(maps.Keys(e.engines.nodeIDs())))
}

func (e *Engine) resetReady() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.ready = make(chan struct{})
}

// Ready implements engineproxy.SwarmEngine.
func (e *Engine) Ready(ctx context.Context) {
	e.mu.Lock()
	ready := e.ready
	e.mu.Unlock()
	select {
	case <-ready:
		return
	default:
	}
	late := time.NewTimer(readyTimeout)
	defer late.Stop()
	select {
	case <-ready:
	case <-late.C:
	case <-ctx.Done():
	}
}

// APIVersion implements engineproxy.SwarmEngine.
func (e *Engine) APIVersion() apiversion.Version { return e.cluster.APIVersion() }

// DialNode connects to the engine API of the node with this name or ID; see engineproxy.Doctor.
func (e *Engine) DialNode(ctx context.Context, name string) (net.Conn, error) {
	id, ok := e.engines.nodeIDByName(name)
	if !ok {
		return nil, errdefs.ErrNotFound.WithMessage("no node of the swarm has the name or ID " + name)
	}
	return e.dialDaemon(ctx, id)
}

// Cluster returns the engines of all nodes. It has none unless this node is a manager.
func (e *Engine) Cluster() *multiengine.Cluster { return e.cluster }

// Reservations implements node.Engines.
func (e *Engine) Reservations() scheduler.Others { return &e.reservations }

// Volumes implements node.Engines.
func (e *Engine) Volumes() localvolume.Engines { return e.volumes }

// Usage implements node.Engines.
func (e *Engine) Usage(ctx context.Context, t *swarmv1.Task) (autoscaler.Usage, error) {
	address, _ := e.engines.addressOfNode(t.GetNodeId())
	cpu, memory, err := e.cluster.Containers.Usage(ctx, address, swarmv1.TaskName(t))
	return autoscaler.Usage{CPU: cpu, Memory: memory}, err
}
