package takeover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	api "github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/docker/dockerhost"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/takeover/loop"
)

// Takeover moves the managers of a swarm, as seen from one machine.
type Takeover struct {
	Options
	// Engine and Skep are the addresses of this machine's engine and of its skep daemon.
	Engine, Skep string
	// Remotes and Token are needed to join if this machine's engine is not a manager.
	Remotes []string
	Token   string
	Out     io.Writer // progress

	engine, skep *client.Client
}

const (
	pollInterval = 300 * time.Millisecond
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

// view is the swarm as read through one of this machine's two managers. It implements changer.
type view struct {
	swarm
	takeover *Takeover
	through  *client.Client
	cluster  api.Swarm // with join tokens
	engine   api.Info
	// locked is the engine or the skep of this machine if it needs the unlock key.
	locked *client.Client
}

func (v *view) services(ctx context.Context) ([]api.Service, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	all, err := v.through.ServiceList(ctx, client.ServiceListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list the services: %w", err)
	}
	return all.Items, nil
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
	v := &view{takeover: t, engine: engine.Info.Swarm}
	v.skep = skep.Info.Swarm.NodeID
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
	switch {
	case skep.Info.Swarm.LocalNodeState == api.LocalNodeStateLocked:
		v.locked = t.skep
	case v.engine.LocalNodeState == api.LocalNodeStateLocked:
		v.locked = t.engine
	}
	v.open = v.cluster.Spec.Labels[skeplabel.Takeover] == skeplabel.TakeoverOpen
	slices.SortFunc(v.nodes, func(a, b api.Node) int { return strings.Compare(a.ID, b.ID) })
	return v, nil
}

// Run does one step after the other until the managers are as wanted.
func (t *Takeover) Run(ctx context.Context) error {
	// With --join, secrets and services can be read only when this machine's skep has become a manager.
	checked := false
	read := func(ctx context.Context) (*view, error) {
		v, err := t.look(ctx)
		if err == nil && v.through != nil && !checked {
			err = cmp.Or(t.checkSecrets(ctx, v), t.checkRestrictions(ctx, v), t.checkRoles(ctx, v))
			checked = err == nil
		}
		return v, err
	}
	l := loop.Loop[*view]{
		Read:     read,
		Plan:     func(v *view) ([]loop.Step, error) { return t.next(v), nil },
		Report:   func(sentence string) { _, _ = fmt.Fprintln(t.Out, sentence) },
		Interval: pollInterval,
	}
	v, err := l.Run(ctx)
	if err == nil && t.Back && v.skep != "" {
		// A worker cannot remove its own node from the swarm, and may have been one before.
		l.Report("This machine's skep is a worker. If it is not needed: docker -H " + t.Skep + " swarm leave")
	}
	return err
}

// next adds the steps that concern this machine alone to those of the planner.
func (t *Takeover) next(v *view) []loop.Step {
	p := planner{swarm: &v.swarm, Options: t.Options, change: v}
	switch {
	case v.through == nil && t.Back:
		return nil
	case v.through == nil && v.skep == "":
		return p.joinSwarm()
	case v.through == nil:
		return waitFor("this machine's skep to become a manager")
	case v.locked != nil:
		return step("Unlocking this machine's manager, which has restarted.", v.unlock)
	}
	next := p.next()
	switch {
	case next != nil || t.Back:
		return next
	case v.engine.ControlAvailable:
		return waitFor("this machine's engine to end its manager")
	case v.engineLacksAddress():
		return step("Waiting for this machine's engine to learn the manager's address.", v.reopenOtherPort)
	}
	return nil
}

func (v *view) unlock(ctx context.Context) error {
	key, err := v.through.SwarmGetUnlockKey(ctx)
	if err != nil {
		return err
	}
	_, err = v.locked.SwarmUnlock(ctx, client.SwarmUnlockOptions(key))
	return err
}

func (v *view) setOpen(ctx context.Context, open bool) error {
	value := "closed" // Docker's managers cannot remove the last label
	if open {
		value = skeplabel.TakeoverOpen
	}
	spec := v.cluster.Spec
	spec.Labels = loop.WithLabel(spec.Labels, skeplabel.Takeover, value)
	_, err := v.through.SwarmUpdate(ctx, client.SwarmUpdateOptions{Version: v.cluster.Version, Spec: spec})
	return err
}

func (v *view) updateNode(ctx context.Context, n *api.Node, spec api.NodeSpec) error {
	_, err := v.through.NodeUpdate(ctx, n.ID, client.NodeUpdateOptions{Version: n.Version, Spec: spec})
	return err
}

// join lets this machine's skep join as a manager. It gets the port that the engine does not have.
func (v *view) join(ctx context.Context) error {
	t := v.takeover
	o := client.SwarmJoinOptions{
		RemoteAddrs: t.Remotes, JoinToken: t.Token, Availability: api.NodeAvailabilityDrain,
		ListenAddr: net.JoinHostPort("0.0.0.0", t.Port),
	}
	if v.engine.ControlAvailable {
		o.ListenAddr = net.JoinHostPort("0.0.0.0", t.OtherPort)
		o.AdvertiseAddr = net.JoinHostPort(v.engine.NodeAddr, t.OtherPort)
		o.JoinToken = v.cluster.JoinTokens.Manager
		o.RemoteAddrs = nil
		for _, m := range v.engineManagers() {
			if isReachable(m) {
				o.RemoteAddrs = append(o.RemoteAddrs, m.ManagerStatus.Addr)
			}
		}
	}
	_, err := t.skep.SwarmJoin(ctx, o)
	return err
}

// leave removes the node of this machine's skep, which is a worker by now, and ends its membership. After
// an interruption, the node may be gone already.
func (v *view) leave(ctx context.Context) error {
	if n := v.node(v.skep); n != nil {
		if _, err := v.through.NodeRemove(ctx, n.ID, client.NodeRemoveOptions{Force: true}); err != nil {
			return err
		}
	}
	_, err := v.takeover.skep.SwarmLeave(ctx, client.SwarmLeaveOptions{Force: true})
	return err
}
