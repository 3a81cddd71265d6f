package swarmv1

import (
	"fmt"
	"net/netip"
	"strconv"
)

// SpansNodes says whether a network goes over the nodes, so that the swarm gives its
// addresses. The others are each node's own, and only called the same.
func SpansNodes(spec *NetworkSpec) bool {
	name := spec.GetDriverConfig().GetName()
	return name == "" || name == "overlay"
}

// AsksForSize reports whether the subnet in a spec, such as 0.0.0.0/22 or ::/64, stands for any free one of its size.
func AsksForSize(subnet netip.Prefix) bool { return subnet.Addr().IsUnspecified() }

// OptionVNIs is the option in which the engines' overlay driver finds the VXLAN IDs of a network: one for
// each IPv4 subnet, separated by commas. skep uses the first.
const OptionVNIs = "com.docker.network.driver.overlay.vxlanid_list"

// OptionMTU is the option with the MTU of a network's interfaces.
const OptionMTU = "com.docker.network.driver.mtu"

// MinMTU and MaxMTU are the limits of the network driver of all releases of skep.
const (
	MinMTU = 576
	MaxMTU = 65535
)

// ParseMTU parses the value of OptionMTU. It returns 0 for "".
func ParseMTU(text string) (int, error) {
	if text == "" {
		return 0, nil
	}
	mtu, err := strconv.Atoi(text)
	if err != nil || mtu < MinMTU || mtu > MaxMTU {
		return 0, fmt.Errorf("option %s: %q is no MTU between %d and %d", OptionMTU, text, MinMTU, MaxMTU)
	}
	return mtu, nil
}
