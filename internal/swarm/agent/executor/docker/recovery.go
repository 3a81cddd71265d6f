package docker

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/model/finding"
)

// RecoveryConfig configures the repair of an engine whose containers do not match this node: some could not start
// while skep or the managers were away, or are left from a state directory that was lost.
type RecoveryConfig struct {
	Node     Node
	Plugin   Plugin
	Findings *finding.Set // may be nil
}

// Node is this machine's membership in a swarm.
type Node interface {
	// Identity returns the node's ID, or "" outside of a swarm. known is false while it cannot be read.
	Identity(context.Context) (nodeID string, known bool)
	// Changed returns a channel that is closed when the identity may have changed.
	Changed() <-chan struct{}
	FindNetwork(ctx context.Context, name string) (*swarmv1.Network, error)
	CheckContainer(context.Context, *skepv1.CheckRequest) (*skepv1.CheckResponse, error)
}

// Plugin is the engine's plugin for overlay networks.
type Plugin interface {
	// Serves reports whether the plugin runs in this process. If not, the engine belongs to another skep.
	Serves(context.Context) bool
	// Driver returns the plugin's name in the engine.
	Driver() string
	// Adopt makes one of the engine's networks with this driver usable, if it is unknown.
	Adopt(network.Network) error
	// Refused returns a channel that receives a value when a container did not get an address, or has lost it.
	Refused() <-chan struct{}
	// Reattach allocates addresses again that the swarm does not have for nodeID. It returns the swarm's
	// IDs of the networks that no longer exist.
	Reattach(ctx context.Context, nodeID string) (gone []string, err error)
}

const (
	// The pause between passes while something is left to do.
	firstRecoveryPause, maxRecoveryPause = 100 * time.Millisecond, 2 * time.Second
	// managerTimeout limits a question to the managers.
	managerTimeout = 5 * time.Second
	// recoveryTimeout limits one pass, so that a container that hangs does not block the next one.
	recoveryTimeout = 3 * time.Minute
)

// recovery repairs the engine in passes. It is idle unless a pass has left something to do, the engine has started,
// the node has changed, or a container did not get an address.
type recovery struct {
	RecoveryConfig
	exec          *Executor
	engineStarted wake.Signal

	leftovers leftovers

	// The fields below are used only by run.
	rescan    bool                // all containers must be examined for failed restarts
	restarts  map[string]*restart // by container ID
	displaced []displaced
	checked   string // the node ID for which stopReplaced has succeeded
}

func newRecovery(e *Executor, cfg RecoveryConfig) *recovery {
	return &recovery{
		RecoveryConfig: cfg, exec: e, engineStarted: wake.New(), leftovers: leftovers{sem: make(chan struct{}, 1)},
		rescan: true, restarts: map[string]*restart{},
	}
}

// recovers reports whether the executor repairs its engine.
func (e *Executor) recovers(ctx context.Context) bool {
	return e.recovery != nil && e.recovery.Plugin.Serves(ctx)
}

func (r *recovery) run(ctx context.Context) {
	if !r.Plugin.Serves(ctx) {
		return
	}
	pause := backoff.Backoff{Min: firstRecoveryPause, Max: maxRecoveryPause}
	for {
		changed := r.Node.Changed()
		var again <-chan time.Time
		if r.pass(ctx) {
			pause.Reset()
		} else {
			again = time.After(pause.Next())
		}
		select {
		case <-again:
		case <-changed:
			pause.Reset()
		case <-r.engineStarted:
			r.rescan = true
			pause.Reset()
		case <-r.Plugin.Refused():
			r.rescan = true
		case <-ctx.Done():
			return
		}
	}
}

// pass repairs what it can, reports the rest, and returns whether nothing is left to do.
func (r *recovery) pass(ctx context.Context) (done bool) {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	var found []finding.Finding
	done = true
	steps := []func(context.Context) ([]finding.Finding, error){
		r.clearLeftovers, r.stopReplaced, r.reattach, r.reconnect, r.restartFailed,
	}
	for _, step := range steps {
		problems, err := step(ctx)
		if errdefs.IsUnavailable(err) || errors.Is(err, context.Canceled) {
			return false // the findings stay until the engine answers
		}
		if err != nil {
			r.exec.log.Debug("repair of the engine's containers failed; retrying", "err", err)
		}
		found, done = append(found, problems...), done && err == nil
	}
	r.Findings.Replace("containers", found...)
	return done && len(found) == 0 && !r.rescan && len(r.restarts) == 0
}

// overlays returns the engine's overlay networks.
func (r *recovery) overlays(ctx context.Context) ([]network.Summary, error) {
	all, err := r.exec.engine.api().NetworkList(ctx, client.NetworkListOptions{})
	isOther := func(n network.Summary) bool { return n.Driver != r.Plugin.Driver() }
	return slices.DeleteFunc(all.Items, isOther), engineError(ctx, err)
}
