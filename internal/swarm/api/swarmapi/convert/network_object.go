package convert

import (
	"cmp"
	"net/netip"

	"github.com/moby/moby/api/types/network"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// LabelPredefined is the label of network objects that represent the networks that every node
// has, such as bridge and host. Clients see the engine's own networks instead.
const LabelPredefined = "com.docker.swarm.predefined"

// Network converts a network to the format in which engines show theirs.
func Network(n *swarmv1.Network) network.Inspect {
	spec, state := n.GetSpec(), n.GetDriverState()
	options := state.GetOptions()
	if options == nil {
		options = spec.GetDriverConfig().GetOptions()
	}
	out := network.Inspect{Network: network.Network{
		Name: spec.GetAnnotations().GetName(), ID: n.GetId(), Created: Time(n.GetMeta().GetCreatedAt()), Scope: "swarm",
		Driver:     cmp.Or(state.GetName(), spec.GetDriverConfig().GetName(), "overlay"),
		EnableIPv4: true, EnableIPv6: spec.GetIpv6Enabled(),
		IPAM:     ipamOf(cmp.Or(n.GetIpam(), spec.GetIpam())),
		Internal: spec.GetInternal(), Attachable: spec.GetAttachable(), Ingress: spec.GetIngress(),
		Options: options, Labels: labelsOf(spec.GetAnnotations().GetLabels()),
		ConfigFrom: network.ConfigReference{Network: spec.GetNetwork()},
	}}
	return out
}

func ipamOf(o *swarmv1.IPAMOptions) network.IPAM {
	out := network.IPAM{Driver: cmp.Or(o.GetDriver().GetName(), "default"), Options: o.GetDriver().GetOptions(), Config: []network.IPAMConfig{}}
	for _, c := range o.GetConfigs() {
		// Invalid addresses, which were never in use, become zero values.
		subnet, _ := netip.ParsePrefix(c.GetSubnet())
		ipRange, _ := netip.ParsePrefix(c.GetRange())
		gateway, _ := netip.ParseAddr(c.GetGateway())
		var reserved map[string]netip.Addr
		for name, address := range c.GetReserved() {
			if a, err := netip.ParseAddr(address); err == nil {
				if reserved == nil {
					reserved = map[string]netip.Addr{}
				}
				reserved[name] = a
			}
		}
		out.Config = append(out.Config, network.IPAMConfig{Subnet: subnet, IPRange: ipRange, Gateway: gateway, AuxAddress: reserved})
	}
	return out
}
