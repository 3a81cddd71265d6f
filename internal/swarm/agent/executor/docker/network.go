package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/agent/executor/docker/containerspec"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

const (
	// labelSwarmNetwork is Docker's equivalent of skeplabel.Network.
	labelSwarmNetwork = "com.docker.network.swarm.id"

	// The delay between attempts to replace a removed network whose containers are being stopped.
	firstReplacePause, maxReplacePause = 50 * time.Millisecond, time.Second
	// replaceTimeout limits these attempts. It is longer than practical grace periods.
	replaceTimeout = time.Hour
)

// networks creates swarm networks in the engine when a task needs them, and removes them after
// their last task.
type networks struct {
	engine  *engine
	carrier Carrier
	// sem serializes the creation and removal of networks. Unlike with a mutex, waiting for it
	// ends with the caller's context.
	sem chan struct{}

	mu sync.Mutex // guards users
	// users counts the tasks whose containers are being created, by network ID: the engine does
	// not know yet that they need the network. It is increased only while sem is held.
	users map[string]int
}

func newNetworks(e *engine, c Carrier) *networks {
	return &networks{engine: e, carrier: c, sem: make(chan struct{}, 1), users: map[string]int{}}
}

func (n *networks) lock(ctx context.Context) error {
	select {
	case n.sem <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (n *networks) unlock() { <-n.sem }

// addUsers adds delta to the number of users of each network.
func (n *networks) addUsers(attachments []*swarmv1.NetworkAttachment, delta int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, a := range attachments {
		id := a.GetNetwork().GetId()
		if n.users[id] += delta; n.users[id] == 0 {
			delete(n.users, id)
		}
	}
}

func (n *networks) inUse(id string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.users[id] > 0
}

// predefined reports whether every engine has this network by default.
func predefined(nw *swarmv1.Network) bool {
	return slices.Contains([]string{"host", "none", "bridge"}, nw.GetSpec().GetAnnotations().GetName())
}

// ownNetworks returns the task's networks that must be created in the engine.
func ownNetworks(t *swarmv1.Task) []*swarmv1.NetworkAttachment {
	isPredefined := func(a *swarmv1.NetworkAttachment) bool { return predefined(a.GetNetwork()) }
	return slices.DeleteFunc(containerspec.Networks(t), isPredefined)
}

// endpoints returns the endpoint settings of a task in its own networks, in order.
func endpoints(t *swarmv1.Task) ([]containerspec.Endpoint, error) {
	var all []containerspec.Endpoint
	for _, attachment := range ownNetworks(t) {
		name := attachment.GetNetwork().GetSpec().GetAnnotations().GetName()
		settings := &network.EndpointSettings{DriverOpts: attachment.GetDriverAttachmentOpts()}
		if !swarmv1.SpansNodes(attachment.GetNetwork().GetSpec()) { // in networks that span nodes, the carrier resolves all names
			settings.Aliases = aliases(t, attachment)
		}
		for _, address := range attachment.GetAddresses() {
			prefix, err := netip.ParsePrefix(address)
			if err != nil {
				return nil, errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("invalid address %q in the network %s", address, name))
			}
			if settings.IPAMConfig == nil {
				settings.IPAMConfig = &network.EndpointIPAMConfig{}
			}
			if prefix.Addr().Is4() {
				settings.IPAMConfig.IPv4Address = prefix.Addr()
			} else {
				settings.IPAMConfig.IPv6Address = prefix.Addr()
			}
		}
		assigned := cmp.Or(settings.IPAMConfig, &network.EndpointIPAMConfig{})
		for _, fixed := range extension.FixedAddresses(settings.DriverOpts) {
			if a, _ := netip.ParseAddr(fixed); a != assigned.IPv4Address && a != assigned.IPv6Address {
				return nil, errdefs.ErrInvalidArgument.WithMessage(
					"the fixed address " + fixed + " needs an overlay network")
			}
		}
		all = append(all, containerspec.Endpoint{Network: name, Settings: settings})
	}
	return all, nil
}

// aliases returns the DNS names of the task for other containers on this node.
func aliases(t *swarmv1.Task, attachment *swarmv1.NetworkAttachment) []string {
	names := slices.Clone(attachment.GetAliases())
	if service := t.GetServiceAnnotations().GetName(); service != "" {
		names = append(names, service)
	}
	for _, name := range names {
		names = append(names, "tasks."+name)
	}
	names = append(names, swarmv1.TaskName(t))
	slices.Sort(names)
	return slices.Compact(names)
}

// acquire creates the networks of a task that do not exist yet, and returns the task's
// endpoints in them. The networks are kept until the returned function is called, and then as long as a
// container uses them.
func (n *networks) acquire(ctx context.Context, t *swarmv1.Task) ([]containerspec.Endpoint, func(), error) {
	needed := ownNetworks(t)
	eps, err := endpoints(t)
	if err != nil || len(needed) == 0 {
		return nil, func() {}, err
	}
	names, release, err := n.ensure(ctx, needed)
	for i, name := range names {
		eps[i].Network = name
	}
	return eps, release, err
}

// ensure creates networks that do not exist yet, and marks them as used until release is
// called. It returns their names in the engine. Where a removed network of the same name still has
// containers that are being stopped, it waits for their end.
func (n *networks) ensure(ctx context.Context, needed []*swarmv1.NetworkAttachment) (names []string, release func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, replaceTimeout)
	defer cancel()
	pause := backoff.Backoff{Min: firstReplacePause, Max: maxReplacePause}
	for {
		var busy *busyError
		names, err := n.tryEnsure(ctx, needed)
		if err == nil {
			return names, func() { n.addUsers(needed, -1) }, nil
		}
		if !errors.As(err, &busy) || pause.Wait(ctx) != nil {
			return nil, func() {}, err
		}
	}
}

func (n *networks) tryEnsure(ctx context.Context, needed []*swarmv1.NetworkAttachment) (names []string, err error) {
	if err := n.lock(ctx); err != nil {
		return nil, err
	}
	defer n.unlock()
	for _, attachment := range needed {
		name, err := n.create(ctx, attachment.GetNetwork())
		if err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	n.addUsers(needed, 1)
	return names, nil
}

// create creates a network unless it exists, and returns its name in the engine. An older network
// of the same name is removed; create returns a busyError if that has to wait.
func (n *networks) create(ctx context.Context, nw *swarmv1.Network) (string, error) {
	config, err := n.findConfig(ctx, nw)
	if err != nil {
		return "", err
	}
	// Engines before API 1.44 would create a second one with the same name.
	existing, err := n.engine.api().NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("name", nw.GetSpec().GetAnnotations().GetName())})
	if err != nil {
		return "", engineError(ctx, err)
	}
	for _, other := range existing.Items { // the filter also matches parts of names
		if other.Labels[skeplabel.Network] != nw.GetId() {
			continue
		}
		if config == nil || config.ID == other.Labels[skeplabel.ConfigFrom] {
			return other.Name, nil // also if it was created while its tasks moved
		}
		if err := n.removeOutdated(ctx, other, config.Name); err != nil {
			return "", err
		}
	}
	name := engineNetworkName(nw, existing.Items)
	for _, other := range existing.Items {
		switch {
		case other.Name != name, other.Labels[skeplabel.Network] == nw.GetId():
		case other.Labels[skeplabel.Network] == "":
			return "", errdefs.ErrConflict.WithMessage(fmt.Sprintf("this node has another network %s: remove it, or rename the swarm's network", name))
		default:
			if err := n.removeOld(ctx, other); err != nil {
				return "", err
			}
		}
	}
	options, err := networkOptions(nw)
	if err == nil && swarmv1.SpansNodes(nw.GetSpec()) {
		err = n.setOverlayOptions(nw, &options)
	}
	if err != nil {
		return "", err
	}
	if config != nil {
		if err := n.applyConfig(ctx, nw, config, &options); err != nil {
			return "", err
		}
	}
	if _, err := n.engine.api().NetworkCreate(ctx, name, options); err != nil {
		return "", fmt.Errorf("network %s: %w", name, engineError(ctx, err))
	}
	return name, nil
}

// busyError is returned while containers that are being stopped or created use a network
// that the swarm has removed.
type busyError struct{ network string }

func (e *busyError) Error() string {
	return fmt.Sprintf("containers of this node still use the removed network %s", e.network)
}

// Conflict marks it as an errdefs conflict.
func (*busyError) Conflict() {}

// removeOld removes the engine's part of a network that the swarm has removed.
func (n *networks) removeOld(ctx context.Context, old network.Summary) error {
	if n.inUse(old.Labels[skeplabel.Network]) {
		return &busyError{old.Name}
	}
	_, removeErr := n.engine.api().NetworkRemove(ctx, old.ID, client.NetworkRemoveOptions{})
	if removeErr == nil || errdefs.IsNotFound(removeErr) {
		return nil
	}
	if err := engineError(ctx, removeErr); errdefs.IsUnavailable(err) || ctx.Err() != nil {
		return err
	}
	// A task's container is being stopped because its service was removed before its network. A
	// user's container may stay for any time, so don't wait for it.
	running, err := n.engine.api().ContainerList(ctx, client.ContainerListOptions{Filters: client.Filters{}.Add("network", old.ID)})
	if err != nil {
		return engineError(ctx, err)
	}
	for _, c := range running.Items {
		if c.Labels[skeplabel.Task] == "" && len(c.Names) > 0 {
			return errdefs.ErrConflict.WithMessage(fmt.Sprintf("the container %s still uses the removed network %s: stop it first",
				strings.TrimPrefix(c.Names[0], "/"), old.Name))
		}
	}
	return &busyError{old.Name}
}

// setOverlayOptions adds the carrier's driver and options.
func (n *networks) setOverlayOptions(nw *swarmv1.Network, options *client.NetworkCreateOptions) error {
	var ipam map[string]string
	var err error
	if n.carrier == nil {
		err = errdefs.ErrFailedPrecondition.WithMessage("this node has no overlay networks: see the log of its skep for the reason")
	} else {
		options.Driver, options.Options, ipam, err = n.carrier.Options(nw)
	}
	if err != nil {
		return fmt.Errorf("network %s: %w", nw.GetSpec().GetAnnotations().GetName(), err)
	}
	if options.IPAM == nil {
		options.IPAM = &network.IPAM{}
	}
	options.IPAM.Driver, options.IPAM.Options = options.Driver, ipam
	return nil
}

// networkOptions returns the engine's options for creating a swarm network.
func networkOptions(nw *swarmv1.Network) (client.NetworkCreateOptions, error) {
	spec := nw.GetSpec()
	labels := maps.Clone(spec.GetAnnotations().GetLabels())
	if labels == nil {
		labels = map[string]string{}
	}
	labels[skeplabel.Network], labels[labelSwarmNetwork] = nw.GetId(), nw.GetId()
	options := client.NetworkCreateOptions{
		Driver: nw.GetDriverState().GetName(), Options: spec.GetDriverConfig().GetOptions(),
		Internal: spec.GetInternal(), Labels: labels, ConfigFrom: spec.GetNetwork(),
	}
	if options.Driver == "" {
		options.Driver = spec.GetDriverConfig().GetName()
	}
	if spec.GetIpv6Enabled() {
		options.EnableIPv6 = new(true)
	}
	configs := nw.GetIpam().GetConfigs()
	if subnet := extension.SkepSubnet(nw); subnet != "" {
		configs = []*swarmv1.IPAMConfig{{Subnet: subnet}}
	}
	for _, c := range configs {
		config, err := ipamConfig(c)
		if err != nil {
			return options, errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("network %s: %v", spec.GetAnnotations().GetName(), err))
		}
		if options.IPAM == nil {
			options.IPAM = &network.IPAM{Driver: "default"}
		}
		options.IPAM.Config = append(options.IPAM.Config, config)
	}
	return options, nil
}

func ipamConfig(c *swarmv1.IPAMConfig) (config network.IPAMConfig, err error) {
	if config.Subnet, err = netip.ParsePrefix(c.GetSubnet()); err != nil {
		return config, err
	}
	if c.GetGateway() != "" {
		config.Gateway, err = netip.ParseAddr(c.GetGateway())
	}
	return config, err
}

// removeUnused removes networks that are used by no container, running or not.
func (n *networks) removeUnused(ctx context.Context) error {
	if err := n.lock(ctx); err != nil {
		return err
	}
	defer n.unlock()
	existing, err := n.engine.api().NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("label", skeplabel.Network)})
	if err != nil {
		return engineError(ctx, err)
	}
	for _, nw := range existing.Items {
		if n.inUse(nw.Labels[skeplabel.Network]) {
			continue
		}
		if err := n.remove(ctx, nw); err != nil {
			return fmt.Errorf("remove network %s: %w", nw.Name, err)
		}
	}
	return nil
}

func (n *networks) remove(ctx context.Context, nw network.Summary) error {
	users, err := n.engine.api().ContainerList(ctx, client.ContainerListOptions{All: true, Limit: 1, Filters: client.Filters{}.Add("network", nw.Name)})
	if err != nil || len(users.Items) > 0 {
		return engineError(ctx, err)
	}
	_, err = n.engine.api().NetworkRemove(ctx, nw.ID, client.NetworkRemoveOptions{})
	if errdefs.IsNotFound(err) {
		return nil
	}
	return engineError(ctx, err)
}
