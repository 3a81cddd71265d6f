package daemon

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/swarm/engineproxy"
	"github.com/skep/skep/internal/swarm/manager/autoscaler"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/swarmstate"
)

const (
	// readyTimeout is how long the first requests to a new manager wait until its engines have
	// been contacted.
	readyTimeout      = 5 * time.Second
	readyPollInterval = 10 * time.Millisecond
)

// swarmEngine aggregates the engines of all nodes into one Docker API while this node is a
// manager.
type swarmEngine struct {
	http.Handler
	node          *node.Node
	state         *swarmstate.State
	cluster       *multiengine.Cluster
	includesLocal bool // the local engine is one of them
	engines       engineDirectory
	reservations  *reservations
	createNetwork func(ctx context.Context, network string) (release func(), err error) // creates a network on the local engine

	mu    sync.Mutex
	ready chan struct{} // closed once all engines have been contacted; guarded by mu
}

var _ engineproxy.SwarmEngine = (*swarmEngine)(nil)

// swarmEngineConfig configures a swarmEngine. The caller sets its node before calling run.
type swarmEngineConfig struct {
	Own      engine.Address  // this machine's engine
	Offered  bool            // managers may send requests to it
	Dial     engine.DialFunc // for engines with a network address
	Strategy string
	// NodeNames is passed to cluster.Config.
	NodeNames bool
	Options   dockerapi.Options
	Logger    *slog.Logger
}

func newSwarmEngine(cfg swarmEngineConfig) (*swarmEngine, error) {
	// No overcommit, as for the tasks of services.
	policy, err := placement.NewPolicy(cfg.Strategy, nil, 0)
	if err != nil {
		return nil, err
	}
	w := &swarmEngine{reservations: newReservations(), includesLocal: cfg.Offered, ready: make(chan struct{})}
	w.state = swarmstate.New(func() swarmstate.Manager { return w.node })
	w.cluster, err = multiengine.New(multiengine.Config{
		Policy: policy, Logger: cfg.Logger, NodeAttributes: w.engines.attributes, Swarm: w.state, NodeNames: cfg.NodeNames,
		OnRequest: dockerapi.EngineRequests(cfg.Options.Audit.Log),
		Dial: func(ctx context.Context, network, target string) (net.Conn, error) {
			switch {
			case network != engine.NodeNetwork:
				return cfg.Dial(ctx, network, target)
			case target == w.node.Local().NodeID:
				return cfg.Dial(ctx, cfg.Own.Network, cfg.Own.Target)
			}
			return w.node.DialEngine(ctx, target)
		},
		EnsureNetwork: func(ctx context.Context, e *engine.Engine, network string) (func(), error) {
			if address := e.Address(); address.Network != engine.NodeNetwork || address.Target != w.node.Local().NodeID {
				return func() {}, nil // the node's own skep daemon creates the network
			}
			return w.createNetwork(ctx, network)
		},
		// Only the leader reschedules containers of failed nodes.
		Term: func(ctx context.Context) (context.Context, bool) { return ctx, w.node.Leads() },
	})
	if err != nil {
		return nil, err
	}
	options := cfg.Options
	options.APIVersion = w.cluster.APIVersion
	// Requests are translated to the API version of each engine, so clients may use newer
	// versions.
	options.MaxVersion = apiversion.Version{Major: 1, Minor: 999}
	w.Handler = dockerapi.Routes(options, virtualEngine(w.cluster)...)
	return w, nil
}

// run follows the nodes of the swarm until ctx is done.
func (w *swarmEngine) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	lists := make(chan []string)
	wg.Go(func() { w.cluster.Run(ctx, lists) })
	wg.Go(func() { w.reservations.run(ctx, w.cluster, &w.engines) })
	for ctx.Err() == nil {
		changed := w.node.Changed()
		managing, over := context.WithCancel(ctx)
		var settling sync.WaitGroup
		first := true
		w.node.Machines(ctx, func(all []node.Machine) {
			w.updateNodes(ctx, all, lists)
			if first {
				first = false
				settling.Go(func() { w.waitUntilReady(managing) })
				settling.Go(func() { w.state.FollowRecords(managing, w.cluster.Trigger) })
			}
		})
		over()
		settling.Wait()
		if !first {
			w.updateNodes(ctx, nil, lists) // this node is not a manager any more
			w.resetReady()
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (w *swarmEngine) updateNodes(ctx context.Context, all []node.Machine, lists chan<- []string) {
	addresses, others, changed := w.engines.update(all)
	if others {
		select {
		case lists <- addresses:
		case <-ctx.Done():
		}
	}
	for _, address := range changed {
		w.cluster.NodeAttributesChanged(address)
	}
}

// waitUntilReady opens the API to users once every engine has answered or failed to, or after
// readyTimeout.
func (w *swarmEngine) waitUntilReady(ctx context.Context) {
	ticker := time.NewTicker(readyPollInterval)
	defer ticker.Stop()
	for late := time.After(readyTimeout); !w.allContacted(); {
		select {
		case <-ticker.C:
			continue
		case <-late:
		case <-ctx.Done():
		}
		break
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	close(w.ready)
}

// allContacted reports whether each engine has been contacted. The local engine must be one of
// them, even if a new swarm does not list this node yet.
func (w *swarmEngine) allContacted() bool {
	_, listed := w.engines.addressOfNode(w.node.Local().NodeID)
	return (listed || !w.includesLocal) && w.cluster.Probed(slices.Collect(maps.Keys(w.engines.nodeIDs())))
}

func (w *swarmEngine) resetReady() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ready = make(chan struct{})
}

// Ready implements engineproxy.SwarmEngine.
func (w *swarmEngine) Ready(ctx context.Context) {
	w.mu.Lock()
	ready := w.ready
	w.mu.Unlock()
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
func (w *swarmEngine) APIVersion() apiversion.Version { return w.cluster.APIVersion() }

// Warnings implements engineproxy.SwarmEngine.
func (w *swarmEngine) Warnings() []string {
	return slices.Concat(w.engines.warnings(), w.cluster.Unrecorded(), w.cluster.FailedMoves())
}

// measure returns the use of a task's container; see autoscaler.MeasureFunc.
func (w *swarmEngine) measure(ctx context.Context, t *swarmv1.Task) (autoscaler.Usage, error) {
	address, _ := w.engines.addressOfNode(t.GetNodeId())
	cpu, memory, err := w.cluster.Usage(ctx, address, swarmv1.TaskName(t))
	return autoscaler.Usage{CPU: cpu, Memory: memory}, err
}

// copyImage copies an image to a node; see manager.BringFunc.
func (w *swarmEngine) copyImage(ctx context.Context, nodeID, image string) (string, error) {
	address, known := w.engines.addressOfNode(nodeID)
	if !known {
		return "", errdefs.ErrUnavailable.WithMessage("the engine of node " + nodeID + " is not reachable")
	}
	return w.cluster.BringImage(ctx, address, image)
}
