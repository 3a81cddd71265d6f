package extension

import (
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

const (
	// OptionCarrier is the network option that says which data plane carries the network between nodes.
	OptionCarrier = "skep.carrier"
	// CarrierSkep is skep's data plane.
	CarrierSkep = "skep"
	// CarrierEngines is the overlay driver of Docker Engines. It does not reach tasks on skep's.
	CarrierEngines = "engines"
	// CarrierBoth is used while tasks move from engines to skep. Tasks on skep's nodes are then attached
	// to both data planes, so that they can reach the tasks that are still on engines.
	CarrierBoth = "both"

	// OptionSubnet is the network option with the subnet of the tasks on skep's nodes during such a move.
	// It becomes the network's own subnet when the engines have left.
	OptionSubnet = "skep.subnet"

	// OptionAddress has IP addresses with spaces between them. As a driver option of a service's attachment, they are
	// those of its task. As an IPAM option of a network, others get them only when no other address is free.
	OptionAddress = "skep.address"
)

// FixedAddresses returns the addresses of OptionAddress.
func FixedAddresses(options map[string]string) []string {
	return strings.Fields(options[OptionAddress])
}

// CarrierOf returns CarrierSkep or CarrierEngines, or "" if the network does not span nodes.
//
// skep's managers set OptionCarrier on each network that they allocate. An allocated network without
// it is from Docker's managers, and so the engines carry it.
func CarrierOf(n *swarmv1.Network) string {
	driver := n.GetDriverState()
	carrier := driver.GetOptions()[OptionCarrier]
	switch {
	case !swarmv1.SpansNodes(n.GetSpec()):
		return ""
	case carrier == CarrierEngines, carrier == "" && driver.GetName() != "":
		return CarrierEngines
	}
	return CarrierSkep
}

// Moving reports whether the carrier of a network is CarrierBoth.
func Moving(n *swarmv1.Network) bool {
	return n.GetDriverState().GetOptions()[OptionCarrier] == CarrierBoth
}

// SkepSubnet returns the subnet of the tasks on skep's nodes if it is not the network's own, else "".
func SkepSubnet(n *swarmv1.Network) string { return n.GetDriverState().GetOptions()[OptionSubnet] }

// DataPathPort returns the UDP port of VXLAN between skep's nodes, for a swarm's setting. It is never the engines'
// default, as they may have overlay networks of their own beside skep's. The next port is VXLAN inside encrypted
// tunnels, and the one after that WireGuard.
func DataPathPort(setting uint32) uint16 {
	const enginesDefault, skepsDefault = 4789, 4799
	if setting == 0 || setting == enginesDefault {
		return skepsDefault
	}
	return uint16(setting)
}
