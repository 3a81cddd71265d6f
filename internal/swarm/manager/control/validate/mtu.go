package validate

import (
	"iter"
	"strconv"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// MTU returns an error if no container could join a new network because of its MTU. Other invalid values have
// worked in earlier releases, and only get an MTUWarning: the ingress network ignores them, and the overlay driver
// of engines accepts any number that is not negative.
func MTU(spec *swarmv1.NetworkSpec, nodes iter.Seq[*swarmv1.Node]) error {
	problem := mtuProblem(spec)
	if problem == "" || IsIngress(spec) {
		return nil
	}
	mtu, err := strconv.Atoi(spec.GetDriverConfig().GetOptions()[swarmv1.OptionMTU])
	if err == nil && mtu >= 0 && enginesMayCarry(spec, nodes) {
		return nil
	}
	return invalid("%s: give such a number, or leave the option out", problem)
}

// MTUWarning returns the warning about an invalid MTU of a network that has been created, or "".
func MTUWarning(spec *swarmv1.NetworkSpec) string {
	problem := mtuProblem(spec)
	switch {
	case problem == "":
		return ""
	case IsIngress(spec):
		return problem + ", so nodes with skep ignore it: create the network again to set one"
	}
	return problem + ", so nodes with skep cannot join the network: create it again if they need to"
}

func mtuProblem(spec *swarmv1.NetworkSpec) string {
	_, err := swarmv1.ParseMTU(spec.GetDriverConfig().GetOptions()[swarmv1.OptionMTU])
	if err == nil || !swarmv1.SpansNodes(spec) {
		return ""
	}
	return err.Error()
}

// enginesMayCarry reports whether the allocator may give a new network to engines without skep.
func enginesMayCarry(spec *swarmv1.NetworkSpec, nodes iter.Seq[*swarmv1.Node]) bool {
	switch spec.GetDriverConfig().GetOptions()[extension.OptionCarrier] {
	case extension.CarrierEngines:
		return true
	case extension.CarrierSkep:
		return false
	}
	for n := range nodes {
		if extension.Stock(n) {
			return true
		}
	}
	return false
}
