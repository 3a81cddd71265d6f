package convert

import (
	"net/netip"

	"github.com/moby/moby/api/types/network"
	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func endpointOf(e *swarmv1.Endpoint) api.Endpoint {
	out := api.Endpoint{Ports: convertAll(e.GetPorts(), portOf)}
	if e.GetSpec() != nil {
		out.Spec = endpointSpecOf(e.GetSpec())
	}
	for _, v := range e.GetVirtualIps() {
		addr, _ := netip.ParsePrefix(v.GetAddr()) // an empty address, for a service without a virtual IP, becomes the zero value
		out.VirtualIPs = append(out.VirtualIPs, api.EndpointVirtualIP{NetworkID: v.GetNetworkId(), Addr: addr})
	}
	return out
}

func endpointSpecOf(e *swarmv1.EndpointSpec) api.EndpointSpec {
	return api.EndpointSpec{Mode: api.ResolutionMode(EnumName(e.GetMode())), Ports: convertAll(e.GetPorts(), portOf)}
}

func storedEndpointSpec(r *specError, e api.EndpointSpec) *swarmv1.EndpointSpec {
	return &swarmv1.EndpointSpec{
		Mode:  storedEnum(r, swarmv1.EndpointSpec_ResolutionMode_value, e.Mode, swarmv1.EndpointSpec_VIP, "invalid resolution mode: %q"),
		Ports: convertAll(e.Ports, func(p api.PortConfig) *swarmv1.PortConfig { return storedPort(r, p) }),
	}
}

func portOf(p *swarmv1.PortConfig) api.PortConfig {
	return api.PortConfig{
		Name: p.GetName(), Protocol: network.IPProtocol(EnumName(p.GetProtocol())),
		TargetPort: p.GetTargetPort(), PublishedPort: p.GetPublishedPort(), PublishMode: api.PortConfigPublishMode(EnumName(p.GetPublishMode())),
	}
}

func storedPort(r *specError, p api.PortConfig) *swarmv1.PortConfig {
	return &swarmv1.PortConfig{
		Name: p.Name, TargetPort: p.TargetPort, PublishedPort: p.PublishedPort,
		Protocol:    storedEnum(r, swarmv1.PortConfig_Protocol_value, p.Protocol, swarmv1.PortConfig_TCP, "invalid port protocol: %q"),
		PublishMode: storedEnum(r, swarmv1.PortConfig_PublishMode_value, p.PublishMode, swarmv1.PortConfig_INGRESS, "invalid port publish mode: %q"),
	}
}
