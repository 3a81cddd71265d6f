package docker

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor/docker/containerspec"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/network/ingress"
)

// updateIngress forwards the task's published ports to its container while that is running and
// healthy. c is the container's current state; nil if it does not exist.
func (e *Executor) updateIngress(t *swarmv1.Task, c *container.InspectResponse) {
	if c == nil || !c.State.Running {
		e.ingress.RemoveTask(t.GetId())
		return
	}
	if h := c.State.Health; h != nil && h.Status != container.Healthy && h.Status != container.NoHealthcheck {
		return
	}
	if !slices.ContainsFunc(t.GetEndpoint().GetPorts(), isIngressPort) {
		return
	}
	var overlayAddr netip.Addr
	if e.networks.carrier != nil && slices.ContainsFunc(containerspec.Networks(t), isOverlay) {
		overlayAddr = e.networks.carrier.Reach(c.NetworkSettings.SandboxKey)
	}
	ports := ingressRoutes(t, c, overlayAddr)
	bound, err := ingressAddresses(t)
	if len(ports) == 0 || err != nil { // the ports stay closed; only an earlier release starts such a task
		return
	}
	e.ingress.AddTask(ingress.Task{
		ID: t.GetId(), Service: t.GetServiceId(), Created: t.GetMeta().GetCreatedAt().AsTime(),
		Mode: skeplabel.IngressOf(t.GetServiceAnnotations()), Ports: ports, Bound: bound,
	})
}

// releasePorts removes a task that was stopped from the ingress, which may now have its ports in host mode.
func (e *Executor) releasePorts(t *swarmv1.Task) {
	e.ingress.RemoveTask(t.GetId())
	for _, p := range t.GetEndpoint().GetPorts() {
		if !isIngressPort(p) {
			e.ingress.Release(ingressPort(p))
		}
	}
}

// isOverlay reports whether a network spans nodes. This machine itself is not part of such
// networks.
func isOverlay(a *swarmv1.NetworkAttachment) bool {
	return swarmv1.SpansNodes(a.GetNetwork().GetSpec())
}

// isIngressPort reports whether a port is published by the swarm, and not by the container
// itself.
func isIngressPort(p *swarmv1.PortConfig) bool {
	return p.GetPublishMode() == swarmv1.PortConfig_INGRESS && p.GetPublishedPort() != 0
}

// ingressRoutes maps this node's published ports to addresses in a task's container. overlayAddr
// is where this machine reaches the container if it is in overlay networks; else invalid. It is
// PURE.
func ingressRoutes(t *swarmv1.Task, c *container.InspectResponse, overlayAddr netip.Addr) map[ingress.Port]netip.AddrPort {
	where, shared := containerAddress(t, c)
	if overlayAddr.IsValid() {
		where = overlayAddr
	}
	ports := map[ingress.Port]netip.AddrPort{}
	for _, p := range t.GetEndpoint().GetPorts() {
		if !isIngressPort(p) || shared && p.GetPublishedPort() == p.GetTargetPort() { // the task itself listens there
			continue
		}
		ports[ingressPort(p)] = netip.AddrPortFrom(where, uint16(p.GetTargetPort()))
	}
	return ports
}

func ingressPort(p *swarmv1.PortConfig) ingress.Port {
	return ingress.Port{Network: strings.ToLower(p.GetProtocol().String()), Number: uint16(p.GetPublishedPort())}
}

// ingressAddresses returns the addresses of those ingress ports of a task that are bound to some.
func ingressAddresses(t *swarmv1.Task) (map[ingress.Port][]netip.Addr, error) {
	bindings, err := skeplabel.PublishOf(t.GetServiceAnnotations())
	if bindings == nil {
		return nil, err
	}
	bound := map[ingress.Port][]netip.Addr{}
	for _, p := range t.GetEndpoint().GetPorts() {
		if addresses := bindings.Addresses(p); addresses != nil && isIngressPort(p) {
			bound[ingressPort(p)] = addresses
		}
	}
	return bound, nil
}

// containerAddress returns the address at which this machine reaches a container; invalid if
// there is none. shared is true if the container uses the host's network.
func containerAddress(t *swarmv1.Task, c *container.InspectResponse) (where netip.Addr, shared bool) {
	names := []string{"bridge"}
	if networks := containerspec.Networks(t); len(networks) > 0 {
		names = nil
		for _, a := range networks {
			// The host cannot reach containers in networks of other kinds, such as macvlan.
			if kind := a.GetNetwork().GetDriverState().GetName(); slices.Contains([]string{"", "bridge", "host"}, kind) {
				names = append(names, a.GetNetwork().GetSpec().GetAnnotations().GetName())
			}
		}
	}
	for _, name := range names {
		if name == "host" {
			return netip.AddrFrom4([4]byte{127, 0, 0, 1}), true
		}
		if ep := c.NetworkSettings.Networks[name]; ep != nil {
			if found := cmp.Or(ep.IPAddress, ep.GlobalIPv6Address); found.IsValid() {
				return found, false
			}
		}
	}
	return netip.Addr{}, false
}
