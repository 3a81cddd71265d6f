package containerspec

import (
	"net/netip"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// hostPorts returns the ports that the container itself publishes. Others are published by the
// swarm, which forwards them to the container's address.
func hostPorts(t *swarmv1.Task) []*swarmv1.PortConfig {
	ports := t.GetEndpoint().GetPorts()
	if len(ports) == 0 {
		ports = t.GetEndpoint().GetSpec().GetPorts()
	}
	var own []*swarmv1.PortConfig
	for _, p := range ports {
		if p.GetPublishMode() == swarmv1.PortConfig_HOST {
			own = append(own, p)
		}
	}
	return own
}

func enginePort(p *swarmv1.PortConfig) network.Port {
	protocol := network.IPProtocol(strings.ToLower(p.GetProtocol().String()))
	port, _ := network.PortFrom(uint16(p.GetTargetPort()), protocol)
	return port
}

func exposed(published []*swarmv1.PortConfig, others []network.Port) network.PortSet {
	if len(published)+len(others) == 0 {
		return nil
	}
	set := network.PortSet{}
	for _, p := range published {
		set[enginePort(p)] = struct{}{}
	}
	for _, p := range others {
		set[p] = struct{}{}
	}
	return set
}

func portBindings(ports []*swarmv1.PortConfig, bound skeplabel.Bindings) network.PortMap {
	if len(ports) == 0 {
		return nil
	}
	bindings := network.PortMap{}
	for _, p := range ports {
		published := "" // the engine selects a port
		if p.GetPublishedPort() != 0 {
			published = strconv.FormatUint(uint64(p.GetPublishedPort()), 10)
		}
		addresses := bound.Addresses(p)
		if addresses == nil {
			addresses = []netip.Addr{{}} // all addresses
		}
		for _, a := range addresses {
			binding := network.PortBinding{HostIP: a, HostPort: published}
			bindings[enginePort(p)] = append(bindings[enginePort(p)], binding)
		}
	}
	return bindings
}

// PortStatus returns a running task's published host ports, including those selected by the
// engine; nil if it has none.
func PortStatus(t *swarmv1.Task, settings *container.NetworkSettings) *swarmv1.PortStatus {
	var ports []*swarmv1.PortConfig
	for _, p := range hostPorts(t) {
		seen := map[string]bool{} // each port is listed for IPv4 and IPv6
		for _, binding := range settings.Ports[enginePort(p)] {
			number, err := strconv.ParseUint(binding.HostPort, 10, 16)
			isAnother := p.GetPublishedPort() != 0 && uint32(number) != p.GetPublishedPort()
			if err != nil || seen[binding.HostPort] || isAnother {
				continue
			}
			seen[binding.HostPort] = true
			ports = append(ports, &swarmv1.PortConfig{
				Name: p.GetName(), Protocol: p.GetProtocol(), TargetPort: p.GetTargetPort(),
				PublishedPort: uint32(number), PublishMode: swarmv1.PortConfig_HOST,
			})
		}
	}
	if ports == nil {
		return nil
	}
	return &swarmv1.PortStatus{Ports: ports}
}
