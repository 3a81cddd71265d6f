package docker

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// expect lets a container have the task's addresses without asking a manager, until forget is called. That must
// be before the task is reported as ended: the managers then give the addresses to others.
func (e *Executor) expect(t *swarmv1.Task) (forget func()) {
	c := e.networks.carrier
	if c == nil {
		return func() {}
	}
	c.Expect(t)
	return func() { c.Forget(t.GetId()) }
}

// engineRootTimeout limits the request for the engine's data directory, which delays its events.
const engineRootTimeout = 10 * time.Second

// setEngineRoot passes the engine's data directory to the carrier.
func (e *Executor) setEngineRoot(ctx context.Context) {
	if e.networks.carrier == nil {
		return
	}
	limited, cancel := context.WithTimeout(ctx, engineRootTimeout)
	defer cancel()
	found, err := e.settings(limited)
	if err == nil {
		err = e.networks.carrier.SetEngineRoot(found.DockerRootDir)
	}
	if err != nil && ctx.Err() == nil {
		e.log.Error("cannot find the engine's data directory; "+
			"with Docker Engine 28, /etc/hosts of containers may have IPv4-mapped addresses", "err", err)
	}
}

const (
	// attachedCheckInterval is the interval between checks whether a user's container is still
	// attached to its swarm network.
	attachedCheckInterval = 10 * time.Second
	// The container of a new attachment is first looked up after firstNameRetry, and then less
	// and less often: it starts quickly or not at all.
	firstNameRetry = 50 * time.Millisecond
)

// attached is the state of a user's container that is attached to a swarm network.
type attached struct {
	id    string   // "" until the container was found
	names []string // as known to the managers: the container's name, then its aliases
	// checked is set while names are up to date. Until unwatch is called, changed says when to check again.
	checked bool
	changed <-chan struct{}
	unwatch func()
}

// waitAttached reports the names of an attached user's container to the managers. It returns when
// the container has been detached. Usually the attachment is released before that, but not
// if the machine lost power.
func (e *Executor) waitAttached(ctx context.Context, t *swarmv1.Task) error {
	c := e.networks.carrier
	pause := backoff.Backoff{Min: firstNameRetry, Max: attachedCheckInterval}
	of := &attached{names: attachedNames(t), unwatch: func() {}}
	defer func() { of.unwatch() }()
	for {
		select {
		case <-time.After(pause.Next()):
		case <-of.changed:
			of.checked = false
		case <-ctx.Done():
			return ctx.Err()
		}
		if c == nil || !c.Holds(t.GetId()) {
			return nil
		}
		if !of.checked {
			of.checked = e.nameAttached(ctx, t, of)
		}
	}
}

// attachedNames returns the names of an attached container that the managers know.
func attachedNames(t *swarmv1.Task) []string {
	if t.GetAnnotations().GetName() == "" || len(t.GetNetworks()) == 0 {
		return nil
	}
	return append([]string{t.GetAnnotations().GetName()}, t.GetNetworks()[0].GetAliases()...)
}

// nameAttached reports the container's names to the managers if they have changed. It returns false if it must be
// called again.
func (e *Executor) nameAttached(ctx context.Context, t *swarmv1.Task, of *attached) bool {
	if of.id == "" {
		if of.id = e.findAttached(ctx, t); of.id == "" {
			return false
		}
		of.unwatch()
		of.changed, of.unwatch = e.watch.on(of.id)
	}
	found, err := e.engine.api().ContainerInspect(ctx, of.id, client.ContainerInspectOptions{})
	if err != nil {
		of.id = "" // while a container starts, its network lists it under another ID
		return false
	}
	c := found.Container
	names := []string{strings.TrimPrefix(c.Name, "/"), of.id[:min(12, len(of.id))]}
	if c.Config != nil && c.Config.Hostname != "" { // engines do this since version 25
		names = append(names, c.Config.Hostname)
	}
	if c.NetworkSettings != nil && len(t.GetNetworks()) > 0 {
		if in := c.NetworkSettings.Networks[e.networks.nameInEngine(ctx, t.GetNetworks()[0].GetNetwork())]; in != nil {
			names = append(names, in.Aliases...)
		}
	}
	if !slices.Equal(names, of.names) && e.networks.carrier.Name(ctx, t.GetId(), names[0], names[1:]) != nil {
		return false
	}
	of.names = names
	return true
}

// findAttached returns the ID of the container that has an address of the attachment, or "" if
// there is none yet.
func (e *Executor) findAttached(ctx context.Context, t *swarmv1.Task) string {
	for _, a := range t.GetNetworks() {
		found, err := e.engine.api().NetworkInspect(ctx, e.networks.nameInEngine(ctx, a.GetNetwork()), client.NetworkInspectOptions{})
		if err != nil {
			continue
		}
		for id, ep := range found.Network.Containers {
			if hasAddress(a, ep.IPv4Address.Addr()) {
				return id
			}
		}
	}
	return ""
}

func hasAddress(a *swarmv1.NetworkAttachment, addr netip.Addr) bool {
	for _, text := range a.GetAddresses() {
		if p, err := netip.ParsePrefix(text); err == nil && p.Addr() == addr {
			return true
		}
	}
	return false
}

// Provide creates a swarm network in the engine, so that a user can attach a container to it.
// find looks the network up at the managers, because the engine's network may belong to a deleted
// one. The network is kept until release is called, and then as long as a container uses it.
func (e *Executor) Provide(ctx context.Context, name string, find func(ctx context.Context, name string) (*swarmv1.Network, error)) (release func(), err error) {
	release = func() {}
	existing, err := e.engine.api().NetworkInspect(ctx, name, client.NetworkInspectOptions{})
	switch {
	case err != nil && !errdefs.IsNotFound(err):
		return release, nil // the engine returns the error itself
	case err == nil && existing.Network.Labels[skeplabel.Network] == "":
		return release, nil // not a swarm network
	case err == nil:
		name = existing.Network.Name
	}
	isInEngine := err == nil
	nw, err := find(ctx, name)
	switch code := status.Code(err); {
	case code == codes.OK:
	case code == codes.PermissionDenied:
		return release, errdefs.ErrPermissionDenied.WithMessage("Could not attach to network " + name + ": " + status.Convert(err).Message())
	case isInEngine, code == codes.NotFound, code == codes.Unimplemented:
		return release, nil // the engine uses the network, or reports that it is missing
	default:
		return release, errdefs.ErrUnavailable.WithMessage(
			fmt.Sprintf("network %s is not on this node, and the managers cannot provide it: %v", name, managerError(err)))
	}
	if extension.Moving(nw) {
		return release, nil // the engine attaches the container to its own part of the network
	}
	names, release, err := e.networks.ensure(ctx, []*swarmv1.NetworkAttachment{{Network: nw}})
	if err == nil && names[0] != nw.GetSpec().GetAnnotations().GetName() {
		release()
		return func() {}, errdefs.ErrConflict.WithMessage(fmt.Sprintf("network %s has the name %s on this node until the containers have ended that were created while tasks moved from engines: use that name",
			nw.GetSpec().GetAnnotations().GetName(), names[0]))
	}
	return release, err
}
