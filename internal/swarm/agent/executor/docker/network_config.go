package docker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// A network with --config-from gets its addresses and options from a config-only network of each node. Engines
// refuse labels on such a network, and only labels tell the swarm's networks from those of users. So the
// configuration is copied, and the engine gets an ordinary network.

const probeNetworkTimeout = time.Minute

// findConfig returns this node's config-only network for a network of the swarm, or nil if that needs none.
func (n *networks) findConfig(ctx context.Context, nw *swarmv1.Network) (*network.Summary, error) {
	name := nw.GetSpec().GetNetwork()
	if name == "" || swarmv1.SpansNodes(nw.GetSpec()) {
		return nil, nil
	}
	similar, err := n.engine.api().NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("name", name)})
	if err != nil {
		return nil, engineError(ctx, err)
	}
	i := slices.IndexFunc(similar.Items, func(c network.Summary) bool { return c.Name == name && c.ConfigOnly })
	if i < 0 {
		return nil, errdefs.ErrFailedPrecondition.WithMessage(fmt.Sprintf(
			"this node lacks the config-only network %s, which network %s needs: "+
				"create it there with docker network create --config-only", name, nw.GetSpec().GetAnnotations().GetName()))
	}
	return &similar.Items[i], nil
}

// applyConfig replaces the reference to a config-only network by its settings.
func (n *networks) applyConfig(
	ctx context.Context, nw *swarmv1.Network, config *network.Summary, options *client.NetworkCreateOptions,
) error {
	if err := n.checkEnginesPart(ctx, nw); err != nil {
		return err
	}
	ipam, err := n.probeIPAM(ctx, nw, options)
	if err != nil {
		return fmt.Errorf("network %s: %w", nw.GetSpec().GetAnnotations().GetName(), engineError(ctx, err))
	}
	options.ConfigFrom = ""
	options.Options, options.IPAM, options.EnableIPv6 = config.Options, ipam, &config.EnableIPv6
	if config.EnableIPv6 && !config.EnableIPv4 {
		options.EnableIPv4 = new(false) // engines before API 1.48 neither report nor read this field
	}
	labels := map[string]string{}
	maps.Copy(labels, config.Labels)
	maps.Copy(labels, options.Labels)
	labels[skeplabel.ConfigFrom] = config.ID
	options.Labels = labels
	return nil
}

// probeIPAM returns the address settings that a network gets from its config-only network. Engine 29 does not
// show them there, so they are read from a temporary network.
func (n *networks) probeIPAM(
	ctx context.Context, nw *swarmv1.Network, options *client.NetworkCreateOptions,
) (*network.IPAM, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeNetworkTimeout) // leave nothing behind
	defer cancel()
	api, name := n.engine.api(), "skep-probe-"+nw.GetId()
	if _, err := api.NetworkRemove(ctx, name, client.NetworkRemoveOptions{}); err != nil && !errdefs.IsNotFound(err) {
		return nil, err // that of a crashed process is still there
	}
	probe := client.NetworkCreateOptions{
		Driver: options.Driver, Internal: options.Internal, ConfigFrom: options.ConfigFrom,
	}
	if _, err := api.NetworkCreate(ctx, name, probe); err != nil {
		return nil, err
	}
	found, inspectErr := api.NetworkInspect(ctx, name, client.NetworkInspectOptions{})
	_, removeErr := api.NetworkRemove(ctx, name, client.NetworkRemoveOptions{})
	return &found.Network.IPAM, cmp.Or(inspectErr, removeErr)
}

// removeOutdated removes a network whose config-only network has been replaced since it was created.
func (n *networks) removeOutdated(ctx context.Context, old network.Summary, config string) error {
	if n.inUse(old.Labels[skeplabel.Network]) {
		return &busyError{old.Name}
	}
	_, err := n.engine.api().NetworkRemove(ctx, old.ID, client.NetworkRemoveOptions{})
	if err = engineError(ctx, err); err == nil || errdefs.IsNotFound(err) {
		return nil
	}
	return fmt.Errorf("network %s has the settings of an earlier %s on this node: stop its containers there: %w",
		old.Name, config, err)
}

// checkEnginesPart returns an error while containers of the engine's own swarm mode are in a network, as during a
// takeover. The engine would give their addresses to the containers of a second network with the same settings.
func (n *networks) checkEnginesPart(ctx context.Context, nw *swarmv1.Network) error {
	found, err := n.engine.api().NetworkInspect(ctx, nw.GetId(), client.NetworkInspectOptions{})
	if err != nil && !errdefs.IsNotFound(err) {
		return engineError(ctx, err)
	}
	if len(found.Network.Containers) == 0 {
		return nil
	}
	return errdefs.ErrConflict.WithMessage(fmt.Sprintf(
		"containers of this machine's engine still have addresses of network %s: stop them first", found.Network.Name))
}
