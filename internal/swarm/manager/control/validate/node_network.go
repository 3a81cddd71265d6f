package validate

import (
	"fmt"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// isLAN reports whether a network connects containers directly to an interface of their node, past the node's own
// addresses and firewall.
func isLAN(spec *swarmv1.NetworkSpec) bool {
	driver := spec.GetDriverConfig().GetName()
	return driver == "macvlan" || driver == "ipvlan"
}

// AddressProblem returns why the containers of a network would get wrong addresses, and what to do, or "". The
// swarm allocates addresses only in overlay networks. In others, each engine chooses a subnet by itself.
func AddressProblem(spec *swarmv1.NetworkSpec) string {
	const remedy = "create a network with --config-only and its own --ip-range on each node, " +
		"and this one with --config-from"
	subnets := spec.GetIpam().GetConfigs()
	switch {
	case swarmv1.SpansNodes(spec) || spec.GetNetwork() != "":
		return ""
	case isLAN(spec) && spec.GetDriverConfig().GetOptions()["parent"] != "":
		return "all nodes would give out the same addresses on the parent interface; " + remedy
	case len(subnets) > 0:
		return fmt.Sprintf("the nodes would ignore the subnet %s; leave it out, or %s", subnets[0].GetSubnet(), remedy)
	}
	return ""
}

// PortProblem returns why published ports do not reach a task on these networks, and what to do, or "". A port
// needs a network that the node is part of, and the task's answers must not take the default route of a macvlan or
// ipvlan network. certain is false if the engine may choose another default route.
func PortProblem(networks []*swarmv1.Network) (problem string, certain bool) {
	var specs []*swarmv1.NetworkSpec
	var internal []string
	for _, n := range networks {
		specs = append(specs, n.GetSpec())
		if n.GetSpec().GetInternal() && extension.CarrierOf(n) == extension.CarrierSkep {
			internal = append(internal, n.GetSpec().GetAnnotations().GetName())
		}
	}
	if len(internal) > 0 && len(internal) == len(networks) {
		return fmt.Sprintf("the network %s is internal, so nothing outside reaches its tasks; "+
			"add a network that is not internal, or leave the port out", internal[0]), true
	}
	return lanPortProblem(specs)
}

func lanPortProblem(networks []*swarmv1.NetworkSpec) (problem string, certain bool) {
	name := func(n *swarmv1.NetworkSpec) string {
		return fmt.Sprintf("the %s network %s", n.GetDriverConfig().GetName(), n.GetAnnotations().GetName())
	}
	const remedy = "reach the tasks at their own addresses, without published ports, " +
		"or create that network with --internal and use an overlay network beside it"
	if len(networks) > 0 && !slices.ContainsFunc(networks, func(n *swarmv1.NetworkSpec) bool { return !isLAN(n) }) {
		return fmt.Sprintf("a node cannot reach its tasks on %s; %s", name(networks[0]), remedy), true
	}
	routing := slices.IndexFunc(networks, func(n *swarmv1.NetworkSpec) bool { return isLAN(n) && !n.GetInternal() })
	if routing < 0 {
		return "", false
	}
	hasBridge := slices.ContainsFunc(networks, func(n *swarmv1.NetworkSpec) bool {
		return n.GetDriverConfig().GetName() == "bridge" && !n.GetInternal()
	})
	if hasBridge {
		return fmt.Sprintf("answers are lost if %s has the default route, which goes to the first network by name; %s",
			name(networks[routing]), remedy), false
	}
	return fmt.Sprintf("answers are lost, because %s has the default route; %s", name(networks[routing]), remedy), true
}
