package tasks

import (
	"cmp"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// NodeDown reports whether a node is down, or nil because it was removed.
func NodeDown(n *swarmv1.Node) bool {
	return n == nil || n.GetStatus().GetState() == swarmv1.NodeStatus_DOWN
}

// SameHost reports whether two nodes, which may be nil, have the same hostname and address.
func SameHost(a, b *swarmv1.Node) bool {
	address := a.GetStatus().GetAddr()
	return address != "" && address == b.GetStatus().GetAddr() &&
		a.GetDescription().GetHostname() == b.GetDescription().GetHostname()
}

// NodeKeepsTasks reports whether replicated tasks may stay on a node: it is neither down nor drained.
func NodeKeepsTasks(n *swarmv1.Node) bool {
	return !NodeDown(n) && Availability(n) != swarmv1.NodeSpec_DRAIN
}

// Availability returns the availability in a node's spec, or DRAIN from the shutdown of its machine until its return.
// An active node whose skep is too old counts as paused.
func Availability(n *swarmv1.Node) swarmv1.NodeSpec_Availability {
	if extension.ShutdownOf(n) != extension.NoShutdown {
		return swarmv1.NodeSpec_DRAIN
	}
	availability := n.GetSpec().GetAvailability()
	if availability == swarmv1.NodeSpec_ACTIVE && extension.IsTooOld(n) {
		return swarmv1.NodeSpec_PAUSE
	}
	return availability
}

// NodeKeepsData reports whether a node is drained only for a short time, so that replicas wait for their data there.
func NodeKeepsData(n *swarmv1.Node) bool {
	isAsked := Availability(n) == swarmv1.NodeSpec_DRAIN && skeplabel.KeepsData(n.GetSpec().GetAnnotations())
	return isAsked || extension.ShutdownOf(n) != extension.NoShutdown
}

// NodeSuits reports whether a node keeps tasks, and meets the constraints of a service.
func NodeSuits(n *swarmv1.Node, s *swarmv1.Service) bool {
	constraints, err := constraint.OfTask(s.GetSpec().GetTask())
	return err == nil && NodeKeepsTasks(n) && constraints.Match(n)
}

// NetworkDriver returns the driver that a node must have for a network.
func NetworkDriver(n *swarmv1.Network) string {
	switch extension.CarrierOf(n) {
	case extension.CarrierSkep:
		return "skep"
	case extension.CarrierEngines:
		return "overlay"
	}
	return cmp.Or(n.GetDriverState().GetName(), n.GetSpec().GetDriverConfig().GetName())
}

// NetworkDrivers returns the driver of each network of a task of service s.
func NetworkDrivers(t *swarmv1.Task, s *swarmv1.Service, find func(idOrName string) *swarmv1.Network) []string {
	networks := t.GetSpec().GetNetworks()
	if len(networks) == 0 {
		networks = s.GetSpec().GetNetworks()
	}
	var drivers []string
	for _, a := range networks {
		drivers = append(drivers, NetworkDriver(find(a.GetTarget())))
	}
	return drivers
}
