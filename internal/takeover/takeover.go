package takeover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	api "github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerhost"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/extension"
)

// Takeover moves the managers of a swarm, as seen from one machine.
type Takeover struct {
	Options
	// Engine and Skep are the addresses of this machine's engine and of its skep daemon.
	Engine, Skep string
	// Remotes and Token are needed to join if this machine's engine is not a manager.
	Remotes []string
	Token   string
	// Back moves the managers from skep to the engines.
	Back bool
	Out  io.Writer // progress

	engine, skep *client.Client
}

const (
	pause = 300 * time.Millisecond // between two looks at the swarm
	// patience is how long the swarm may be without a leader, or refuse a step, before this is an error.
	patience = time.Minute
	// A request may wait for a new leader, and joining for the leader's probe.
	requestTimeout = 30 * time.Second
)

// Connect prepares the clients. Close releases them.
func (t *Takeover) Connect() error {
	var err error
	if t.engine, err = dockerhost.ConnectTo(t.Engine); err != nil {
		return fmt.Errorf("--engine %s: %w", t.Engine, err)
	}
	if t.skep, err = dockerhost.ConnectTo(t.Skep); err != nil {
		return fmt.Errorf("--host %s: %w", t.Skep, err)
	}
	return nil
}

// Close ends all connections.
func (t *Takeover) Close() error { return errors.Join(t.engine.Close(), t.skep.Close()) }

// view is a look at the swarm through one of this machine's two managers.
type view struct {
	swarm
	through *client.Client
	cluster api.Swarm // with join tokens
	engine  api.Info
	// locked is the engine or the skep of this machine if it needs the unlock key.
	locked *client.Client
}

// look reads the swarm.
func (t *Takeover) look(ctx context.Context) (*view, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	skep, err := t.skep.Info(ctx, client.InfoOptions{})
	if err != nil {
		return nil, fmt.Errorf("skep does not answer at %s: start skep daemon on this machine first: %w", t.Skep, err)
	}
	engine, engineErr := t.engine.Info(ctx, client.InfoOptions{})
	v := &view{engine: engine.Info.Swarm}
	v.swarm.skep = skep.Info.Swarm.NodeID
	switch {
	case skep.Info.Swarm.ControlAvailable:
		v.through = t.skep
	case v.engine.ControlAvailable:
		v.through = t.engine
	case skep.Info.Swarm.LocalNodeState == api.LocalNodeStateLocked:
		return nil, fmt.Errorf("this machine's skep has restarted, and needs the key of the locked swarm: docker -H %s swarm unlock", t.Skep)
	case engineErr != nil && len(t.Remotes) == 0: // it may be a manager
		return nil, fmt.Errorf("this machine's engine does not answer at %s: start it, or set --engine: %w", t.Engine, engineErr)
	default:
		return v, nil
	}
	cluster, err := v.through.SwarmInspect(ctx, client.SwarmInspectOptions{})
	if err != nil {
		return nil, err
	}
	nodes, err := v.through.NodeList(ctx, client.NodeListOptions{})
	if err != nil {
		return nil, err
	}
	v.cluster, v.nodes = cluster.Swarm, nodes.Items
	switch api.LocalNodeStateLocked {
	case skep.Info.Swarm.LocalNodeState:
		v.locked = t.skep
	case v.engine.LocalNodeState:
		v.locked = t.engine
	}
	v.open = v.cluster.Spec.Labels[swarmv1.LabelTakeover] == extension.TakeoverOpen
	slices.SortFunc(v.nodes, func(a, b api.Node) int { return strings.Compare(a.ID, b.ID) })
	return v, nil
}

// Run does one step after the other until the managers are as wanted.
func (t *Takeover) Run(ctx context.Context) error {
	last, worked := "", time.Now()
	for {
		v, err := t.look(ctx)
		var next step
		if err == nil {
			next = t.next(v)
			if next.action == done {
				t.finish(v)
				return nil
			}
			if text := t.describe(next); text != last {
				last = text
				fmt.Fprintln(t.Out, text)
			}
			err = t.do(ctx, v, next)
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil:
			worked = time.Now()
		case isFinal(err) || time.Since(worked) > patience:
			return err
		}
		if err != nil || next.action == wait {
			_ = backoff.Sleep(ctx, pause)
		}
	}
}

func (t *Takeover) next(v *view) step {
	switch {
	case v.through == nil && t.Back:
		return step{action: done}
	case v.through == nil && v.swarm.skep == "":
		return step{action: join}
	case v.through == nil:
		return waitFor("this machine's skep to become a manager")
	case v.locked != nil:
		return step{action: unlock}
	case t.Back:
		return back(&v.swarm, t.Options)
	}
	next := forth(&v.swarm, t.Options)
	if next.action == done && v.engine.ControlAvailable {
		return waitFor("this machine's engine to end its manager")
	}
	return next
}

// finish says what is left to the user. A worker cannot remove its own node from the swarm, and may have
// been one before.
func (t *Takeover) finish(v *view) {
	if t.Back && v.swarm.skep != "" {
		fmt.Fprintf(t.Out, "This machine's skep is a worker. If it is not needed: docker -H %s swarm leave\n", t.Skep)
	}
}

// isFinal reports whether trying again would not help.
func isFinal(err error) bool {
	return errdefs.IsInvalidArgument(err) || errdefs.IsPermissionDenied(err) || errdefs.IsUnauthorized(err)
}

func (t *Takeover) describe(s step) string {
	switch s.action {
	case wait:
		return "Waiting for " + s.reason + "."
	case open:
		return "Allowing Docker Engines and skep to manage the swarm together."
	case join:
		return "Joining this machine's skep as a manager that runs no tasks."
	case promote:
		return "Promoting " + name(s.node) + "."
	case demote:
		return "Demoting " + name(s.node) + ". Its tasks go on."
	case setMark:
		switch s.value {
		case stateReady:
			return "This machine's skep has the whole state of the swarm."
		case stateReturns:
			return "This machine's skep is ready to be replaced."
		}
		return "Cleaning up."
	case listen:
		return "Moving this machine's skep to port " + s.value + "."
	case unlock:
		return "Unlocking this machine's manager, which has restarted."
	case leave:
		return "Leaving the swarm with this machine's skep."
	default:
		return "Closing the takeover."
	}
}

// do executes a step. All steps can be repeated.
func (t *Takeover) do(ctx context.Context, v *view, s step) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	switch s.action {
	case open:
		return setOpen(ctx, v, extension.TakeoverOpen)
	case closed:
		return setOpen(ctx, v, "closed")
	case join:
		return t.join(ctx, v)
	case promote:
		return updateNode(ctx, v.through, s.node, api.NodeRoleManager, mark(s.node))
	case demote:
		return updateNode(ctx, v.through, s.node, api.NodeRoleWorker, s.value)
	case setMark:
		return updateNode(ctx, v.through, s.node, s.node.Spec.Role, s.value)
	case listen:
		return t.listen(ctx, net.JoinHostPort("0.0.0.0", s.value))
	case leave:
		return t.leave(ctx, v, s.node)
	case unlock:
		key, err := v.through.SwarmGetUnlockKey(ctx)
		if err != nil {
			return err
		}
		_, err = v.locked.SwarmUnlock(ctx, client.SwarmUnlockOptions(key))
		return err
	}
	return nil
}

func setOpen(ctx context.Context, v *view, value string) error {
	spec := v.cluster.Spec
	spec.Labels = maps.Clone(spec.Labels)
	if spec.Labels == nil {
		spec.Labels = map[string]string{}
	}
	spec.Labels[swarmv1.LabelTakeover] = value // Docker's managers cannot remove the last label
	_, err := v.through.SwarmUpdate(ctx, client.SwarmUpdateOptions{Version: v.cluster.Version, Spec: spec})
	return err
}

func updateNode(ctx context.Context, through *client.Client, n *api.Node, role api.NodeRole, mark string) error {
	spec := n.Spec
	spec.Role, spec.Labels = role, maps.Clone(spec.Labels)
	if spec.Labels == nil {
		spec.Labels = map[string]string{}
	}
	if spec.Labels[swarmv1.LabelTakeover] = mark; mark == "" {
		delete(spec.Labels, swarmv1.LabelTakeover)
	}
	_, err := through.NodeUpdate(ctx, n.ID, client.NodeUpdateOptions{Version: n.Version, Spec: spec})
	return err
}

// join lets this machine's skep join as a manager. It gets the port that the engine does not have.
func (t *Takeover) join(ctx context.Context, v *view) error {
	o := client.SwarmJoinOptions{
		RemoteAddrs: t.Remotes, JoinToken: t.Token, Availability: api.NodeAvailabilityDrain,
		ListenAddr: net.JoinHostPort("0.0.0.0", t.Port),
	}
	if v.engine.ControlAvailable {
		o.ListenAddr = net.JoinHostPort("0.0.0.0", t.OtherPort)
		o.AdvertiseAddr = net.JoinHostPort(v.engine.NodeAddr, t.OtherPort)
		o.JoinToken = v.cluster.JoinTokens.Manager
		o.RemoteAddrs = nil
		for _, m := range v.managers(false) {
			if isReachable(m) {
				o.RemoteAddrs = append(o.RemoteAddrs, m.ManagerStatus.Addr)
			}
		}
	}
	_, err := t.skep.SwarmJoin(ctx, o)
	return err
}

// leave removes the node of this machine's skep, which is a worker by now, and ends its membership. After
// an interruption, n is nil.
func (t *Takeover) leave(ctx context.Context, v *view, n *api.Node) error {
	if n != nil {
		if _, err := v.through.NodeRemove(ctx, n.ID, client.NodeRemoveOptions{Force: true}); err != nil {
			return err
		}
	}
	_, err := t.skep.SwarmLeave(ctx, client.SwarmLeaveOptions{Force: true})
	return err
}
