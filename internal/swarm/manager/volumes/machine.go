package volumes

import (
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/extension"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// Successor returns the ID of the skep node on the same host if nodeID is a stock Docker Engine that is
// paused or drained. Otherwise it returns nodeID.
//
// During `skep takeover --tasks`, a host is in the swarm twice, and both nodes see the same volumes.
func Successor(v *store.View, nodeID string) string {
	n := v.Nodes.Get(nodeID)
	if !extension.Stock(n) || n.GetSpec().GetAvailability() == swarmv1.NodeSpec_ACTIVE {
		return nodeID
	}
	for other := range v.Nodes.ByHostname(n.GetDescription().GetHostname()) {
		if SameHost(n, other) && extension.CapabilitiesOf(other.GetDescription()).Skep {
			return other.GetId()
		}
	}
	return nodeID
}

// SameHost reports whether two nodes, which may be nil, have the same hostname and address.
func SameHost(a, b *swarmv1.Node) bool {
	address := a.GetStatus().GetAddr()
	return address != "" && address == b.GetStatus().GetAddr() &&
		a.GetDescription().GetHostname() == b.GetDescription().GetHostname()
}
