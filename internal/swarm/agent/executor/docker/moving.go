package docker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// While the tasks of a network move from Docker Engines to skep, this machine's engine is still in the
// swarm by itself. It attaches the containers of skep's tasks to its own part of the network, too.
// There, tasks that are still on engines find them under the names of their services.

// movingSuffix is part of the name of skep's network in the engine while the engine has its own network
// with the original name.
const movingSuffix = ".skep"

// announceTimeout limits the time in which a healthy container is attached again.
const announceTimeout = 30 * time.Second

// removalTimeout limits the time that an engine gets to remove its networks before it leaves the swarm.
const removalTimeout = 20 * time.Second

// engineSwarm keeps containers from joining the engine's networks while the engine leaves its swarm, and afterwards.
// Each side writes its own field before it reads the other, so at least one of them sees the other.
type engineSwarm struct {
	leaving atomic.Pointer[string] // node ID of the engine that was told to leave; nil before
	joining atomic.Int32           // number of containers that are being attached
}

// holdEngineNetworks returns the networks in which a task is to join the engines' part: none once the engine has
// been told to leave its swarm. The engine stays in the swarm until release is called.
func (e *Executor) holdEngineNetworks(ctx context.Context, t *swarmv1.Task) (moving []*swarmv1.NetworkAttachment, release func()) {
	release = func() { e.engineSwarm.joining.Add(-1) }
	e.engineSwarm.joining.Add(1)
	moving = movingNetworks(t)
	if len(moving) == 0 || e.isEngineLeaving(ctx) {
		release()
		return nil, func() {}
	}
	return moving, release
}

// isEngineLeaving reports whether the engine was told to leave its swarm, and has not joined again as a new node.
func (e *Executor) isEngineLeaving(ctx context.Context) bool {
	leaving := e.engineSwarm.leaving.Load()
	if leaving == nil {
		return false
	}
	found, err := e.engine.api().Info(ctx, client.InfoOptions{})
	return err != nil || found.Info.Swarm.NodeID == "" || found.Info.Swarm.NodeID == *leaving
}

// engineNetworkName returns the name with which a network is created in the engine, which has the given
// networks. An engine may keep its own part of a network after it has left the swarm.
func engineNetworkName(nw *swarmv1.Network, existing []network.Summary) string {
	name := nw.GetSpec().GetAnnotations().GetName()
	if extension.Moving(nw) || slices.ContainsFunc(existing, func(other network.Summary) bool { return other.ID == nw.GetId() }) {
		name += movingSuffix
	}
	return name
}

// joinEngines attaches a container that is about to start to the engines' part of the moving networks.
// The engines resolve names as soon as the container runs. So a container with a health check gets its
// names only when it is healthy; see announceToEngines.
func (e *Executor) joinEngines(ctx context.Context, t *swarmv1.Task, c *container.InspectResponse, moving []*swarmv1.NetworkAttachment) error {
	for _, a := range moving {
		if c.NetworkSettings != nil && c.NetworkSettings.Networks[a.GetNetwork().GetSpec().GetAnnotations().GetName()] != nil {
			continue // by an earlier call
		}
		settings := &network.EndpointSettings{}
		if !hasHealthcheck(c.Config) {
			settings.Aliases = aliases(t, a)
		}
		if err := e.joinEngineNetwork(ctx, a, c.ID, settings); err != nil {
			return err
		}
	}
	return nil
}

func (e *Executor) joinEngineNetwork(ctx context.Context, a *swarmv1.NetworkAttachment, containerID string, settings *network.EndpointSettings) error {
	name := a.GetNetwork().GetSpec().GetAnnotations().GetName()
	_, err := e.engine.api().NetworkConnect(ctx, a.GetNetwork().GetId(), client.NetworkConnectOptions{Container: containerID, EndpointConfig: settings})
	if errdefs.IsNotFound(err) {
		e.log.Error("this machine's engine is not in the swarm, so a task does not reach those that are still on other engines", "network", name, "container", containerID)
		return nil
	}
	if err != nil {
		return fmt.Errorf("network %s of the engines: %w", name, engineError(ctx, err))
	}
	return nil
}

// announceToEngines gives a healthy container its names in the engines' part of the task's networks. An
// engine cannot change the names of an endpoint, so the container is detached and attached again, with
// the same address: for about a second it does not reach tasks on engines, but keeps its connections. A
// failure does not end the task, which all tasks on skep's nodes find.
func (e *Executor) announceToEngines(ctx context.Context, t *swarmv1.Task, c *container.InspectResponse) {
	moving, release := e.holdEngineNetworks(ctx, t)
	defer release()
	for _, a := range moving {
		at := c.NetworkSettings.Networks[a.GetNetwork().GetSpec().GetAnnotations().GetName()]
		if at == nil || len(at.Aliases) > 1 { // engines before version 25 list the container's ID
			continue
		}
		_, err := e.engine.api().NetworkDisconnect(ctx, a.GetNetwork().GetId(), client.NetworkDisconnectOptions{Container: c.ID})
		if err != nil {
			e.log.Error("a healthy task has no name among tasks on engines", "task", t.GetId(), "err", err)
			continue
		}
		settings := &network.EndpointSettings{Aliases: aliases(t, a)}
		if at.IPAddress.IsValid() {
			settings.IPAMConfig = &network.EndpointIPAMConfig{IPv4Address: at.IPAddress}
		}
		pause := backoff.Backoff{Min: firstReplacePause, Max: maxReplacePause}
		limited, cancel := context.WithTimeout(ctx, announceTimeout)
		for err = e.joinEngineNetwork(limited, a, c.ID, settings); err != nil && pause.Wait(limited) == nil; {
			err = e.joinEngineNetwork(limited, a, c.ID, settings)
		}
		cancel()
		if err != nil {
			e.log.Error("a task does not reach tasks on engines any more", "task", t.GetId(), "err", err)
		}
	}
}

func movingNetworks(t *swarmv1.Task) []*swarmv1.NetworkAttachment {
	var all []*swarmv1.NetworkAttachment
	for _, a := range ownNetworks(t) {
		if extension.Moving(a.GetNetwork()) {
			all = append(all, a)
		}
	}
	return all
}

func hasHealthcheck(c *container.Config) bool {
	return c != nil && c.Healthcheck != nil && len(c.Healthcheck.Test) > 0 && c.Healthcheck.Test[0] != "NONE"
}

// nameInEngine returns the name that a network has in the engine.
func (n *networks) nameInEngine(ctx context.Context, nw *swarmv1.Network) string {
	existing, err := n.engine.api().NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("label", skeplabel.Network+"="+nw.GetId())})
	if err != nil || len(existing.Items) == 0 {
		return nw.GetSpec().GetAnnotations().GetName()
	}
	return existing.Items[0].Name
}

// leaveEngineSwarm runs `docker swarm leave` on the local engine if its node ID is engineNodeID.
// Containers keep running, and stay attached to skep's part of their networks.
func (e *Executor) leaveEngineSwarm(ctx context.Context, engineNodeID string) error {
	if engineNodeID == "" {
		return nil
	}
	e.engineSwarm.leaving.Store(&engineNodeID)
	found, err := e.engine.api().Info(ctx, client.InfoOptions{})
	if err != nil {
		return engineError(ctx, err)
	}
	if is := found.Info.Swarm; is.NodeID != engineNodeID || is.LocalNodeState == swarm.LocalNodeStateInactive {
		return nil
	}
	// The engine does not list a container that is still starting. It would stay attached, and keep the network in use.
	pause := backoff.Backoff{Min: firstReplacePause, Max: maxReplacePause}
	for e.engineSwarm.joining.Load() > 0 {
		if err := pause.Wait(ctx); err != nil {
			return err
		}
	}
	if err := e.leaveEngineNetworks(ctx); err != nil {
		return err
	}
	e.awaitEngineNetworksRemoved(ctx)
	_, err = e.engine.api().SwarmLeave(ctx, client.SwarmLeaveOptions{})
	return engineError(ctx, err)
}

// leaveEngineNetworks detaches all containers from the engines' part of their networks: an engine that has
// left the swarm could not remove networks that are in use. Containers that users have attached change to
// skep's part.
func (e *Executor) leaveEngineNetworks(ctx context.Context) error {
	running, err := e.engine.api().ContainerList(ctx, client.ContainerListOptions{})
	if err != nil {
		return engineError(ctx, err)
	}
	networks, err := e.engine.api().NetworkList(ctx, client.NetworkListOptions{})
	if err != nil {
		return engineError(ctx, err)
	}
	skeps := map[string]string{} // names of skep's parts, by ID of the network
	for _, nw := range networks.Items {
		if id := nw.Labels[skeplabel.Network]; id != "" {
			skeps[id] = nw.Name
		}
	}
	for _, c := range running.Items {
		for _, nw := range networks.Items {
			if nw.Scope != "swarm" || c.NetworkSettings == nil || c.NetworkSettings.Networks[nw.Name] == nil {
				continue
			}
			if c.Labels[skeplabel.Task] == "" && !e.joinSkep(ctx, c.ID, nw.Name, skeps[nw.ID]) {
				continue
			}
			_, err := e.engine.api().NetworkDisconnect(ctx, nw.ID, client.NetworkDisconnectOptions{Container: c.ID})
			if err != nil && !errdefs.IsNotFound(err) {
				return fmt.Errorf("detach container %s from network %s of the engines: %w", c.ID, nw.Name, engineError(ctx, err))
			}
		}
	}
	return nil
}

// awaitEngineNetworksRemoved waits until the engine has removed its part of the networks. It does that a moment
// after the last container was detached, and only while it is in the swarm.
func (e *Executor) awaitEngineNetworksRemoved(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, removalTimeout)
	defer cancel()
	pause := backoff.Backoff{Min: firstReplacePause, Max: maxReplacePause}
	var left []string
	for {
		networks, err := e.engine.api().NetworkList(ctx, client.NetworkListOptions{})
		if err == nil {
			left = overlayNames(networks.Items)
		}
		if err == nil && len(left) == 0 {
			return
		}
		if pause.Wait(ctx) != nil {
			e.log.Error("the engine leaves the swarm, but has not removed its networks; if it still lists them, restart it",
				"networks", left, "err", err)
			return
		}
	}
}

// overlayNames returns the names of the networks that an engine has from its swarm, except the ingress network.
func overlayNames(networks []network.Summary) []string {
	var names []string
	for _, nw := range networks {
		if nw.Scope == "swarm" && nw.Driver == "overlay" && !nw.Ingress {
			names = append(names, nw.Name)
		}
	}
	return names
}

// joinSkep attaches a user's container to skep's part of a network, with the same aliases. It returns false
// if that fails: the container then loses the network.
func (e *Executor) joinSkep(ctx context.Context, containerID, name, skeps string) bool {
	found, err := e.engine.api().ContainerInspect(ctx, containerID, client.ContainerInspectOptions{})
	if err == nil && skeps == "" {
		err = errors.New("no task on this node is in the network")
	}
	if err == nil {
		settings := &network.EndpointSettings{}
		if c := found.Container; c.NetworkSettings != nil && c.NetworkSettings.Networks[name] != nil {
			settings.Aliases = c.NetworkSettings.Networks[name].Aliases
		}
		_, err = e.engine.api().NetworkConnect(ctx, skeps, client.NetworkConnectOptions{Container: containerID, EndpointConfig: settings})
	}
	if err != nil {
		e.log.Error("a container loses a network because its engine leaves the swarm; attach it again with docker network connect",
			"container", containerID, "network", name, "err", err)
	}
	return err == nil
}
