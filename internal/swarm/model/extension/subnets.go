package extension

import (
	"net/netip"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

const (
	pluginSubnet = "Machine subnet"
	// maxSubnets is how many subnets of a machine are reported and read.
	maxSubnets = 64
)

// SubnetPlugins returns the subnets that a node's machine uses as plugins, to be added to those of its engine.
func SubnetPlugins(subnets []netip.Prefix) []*swarmv1.PluginDescription {
	var plugins []*swarmv1.PluginDescription
	for _, subnet := range subnets[:min(len(subnets), maxSubnets)] {
		plugins = append(plugins, &swarmv1.PluginDescription{Type: pluginSubnet, Name: subnet.String()})
	}
	return plugins
}

// SubnetsOf returns the IPv4 subnets that a node claims its machine to use.
func SubnetsOf(d *swarmv1.NodeDescription) []netip.Prefix {
	var subnets []netip.Prefix
	for _, p := range d.GetEngine().GetPlugins() {
		if p.GetType() != pluginSubnet || len(subnets) == maxSubnets {
			continue
		}
		if subnet, err := netip.ParsePrefix(p.GetName()); err == nil && subnet.Addr().Is4() {
			subnets = append(subnets, subnet.Masked())
		}
	}
	return subnets
}
