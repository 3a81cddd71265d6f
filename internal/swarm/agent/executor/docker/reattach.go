package docker

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// displaced is a container of docker run that was disconnected from a network of a former swarm. It waits
// for a network of that name.
type displaced struct {
	id, name, network string
	settings          *network.EndpointSettings
}

// reattach registers the containers of docker run with the present swarm if that does not know their
// addresses. It disconnects them from networks that this swarm lacks, which would block its own.
func (r *recovery) reattach(ctx context.Context) ([]finding.Finding, error) {
	nodeID, _ := r.Node.Identity(ctx)
	if nodeID == "" {
		return nil, nil
	}
	gone, err := r.Plugin.Reattach(ctx, nodeID)
	var found []finding.Finding
	if err != nil {
		found = append(found, finding.Finding{
			Check: finding.Container,
			Cause: fmt.Sprintf("Containers have addresses from before a restore or a new ID of this node, and the "+
				"swarm does not confirm them: %s.", strings.ReplaceAll(err.Error(), "\n", "; ")),
			Remedy: "skep keeps trying. If this lasts, restart those containers, " +
				"or remove the former node with docker node rm.",
		})
	}
	if len(gone) == 0 {
		return found, nil
	}
	overlays, err := r.overlays(ctx)
	if err != nil {
		return found, err
	}
	for _, n := range overlays {
		if !slices.Contains(gone, n.Labels[skeplabel.Network]) {
			continue
		}
		if err := r.vacate(ctx, n); err != nil {
			return append(found, finding.Finding{
				Check:  finding.Container,
				Cause:  fmt.Sprintf("The network %s of a former swarm cannot be removed: %v.", n.Name, err),
				Remedy: "skep keeps trying. Stop the containers that use it on this node.",
			}), err
		}
	}
	return found, nil
}

// vacate disconnects the running containers of a network, and removes it unless a stopped one refers to it.
func (r *recovery) vacate(ctx context.Context, n network.Summary) error {
	api := r.exec.engine.api()
	users, err := api.ContainerList(ctx, client.ContainerListOptions{Filters: client.Filters{}.Add("network", n.ID)})
	if err != nil {
		return engineError(ctx, err)
	}
	for _, c := range users.Items {
		found, err := api.ContainerInspect(ctx, c.ID, client.ContainerInspectOptions{})
		if err != nil {
			return engineError(ctx, err)
		}
		d := displaced{id: c.ID, name: containerName(c), network: n.Name}
		if in := found.Container.NetworkSettings; in != nil && in.Networks[n.Name] != nil {
			old := in.Networks[n.Name]
			d.settings = &network.EndpointSettings{IPAMConfig: old.IPAMConfig, Aliases: old.Aliases,
				DriverOpts: old.DriverOpts}
		}
		if _, err := api.NetworkDisconnect(ctx, n.ID, client.NetworkDisconnectOptions{Container: c.ID}); err != nil {
			return engineError(ctx, err)
		}
		r.displaced = append(r.displaced, d)
	}
	return r.exec.networks.removeUnused(ctx)
}

// reconnect connects displaced containers to the present swarm's networks of the same names.
func (r *recovery) reconnect(ctx context.Context) (found []finding.Finding, _ error) {
	r.displaced = slices.DeleteFunc(r.displaced, func(d displaced) bool {
		err := r.connect(ctx, d)
		if err != nil {
			found = append(found, finding.Finding{
				Check: finding.Container,
				Cause: fmt.Sprintf("The container %s has lost the network %s of a former swarm: %v.", d.name,
					d.network, err),
				Remedy: fmt.Sprintf("Create an attachable network %s, and skep connects the container; "+
					"or remove the container.", d.network),
			})
		}
		return err == nil
	})
	return found, nil
}

// connect returns nil if the container has its network again, or was removed.
func (r *recovery) connect(ctx context.Context, d displaced) error {
	api := r.exec.engine.api()
	found, err := api.ContainerInspect(ctx, d.id, client.ContainerInspectOptions{})
	if errdefs.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return engineError(ctx, err)
	}
	if in := found.Container.NetworkSettings; in != nil && in.Networks[d.network] != nil {
		return nil
	}
	release, err := r.provide(ctx, d.network)
	if err != nil {
		return err
	}
	defer release()
	_, err = api.NetworkConnect(ctx, d.network, client.NetworkConnectOptions{Container: d.id, EndpointConfig: d.settings})
	return engineError(ctx, err)
}
