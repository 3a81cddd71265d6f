package scheduler

import (
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/extension"
)

// machine identifies a host. During `skep takeover --tasks`, a host is in the swarm twice: as a stock
// Docker Engine and as a skep node. Both nodes see the same local volumes.
type machine struct{ hostname, address string }

func machineOf(n *swarmv1.Node) machine {
	return machine{n.GetDescription().GetHostname(), n.GetStatus().GetAddr()}
}

// machines maps each stock engine to the skep node on the same host.
type machines struct {
	engines map[string]machine // hosts of paused or drained stock engines, by node ID
	skep    map[machine]string // IDs of skep nodes, by host
}

func newMachines() machines {
	return machines{engines: map[string]machine{}, skep: map[machine]string{}}
}

func (m machines) update(n *swarmv1.Node) {
	host := machineOf(n)
	switch {
	case host.address == "": // the node has not connected yet
	case !extension.Stock(n):
		m.skep[host] = n.GetId()
	case n.GetSpec().GetAvailability() != swarmv1.NodeSpec_ACTIVE:
		m.engines[n.GetId()] = host
	default:
		delete(m.engines, n.GetId())
	}
}

func (m machines) remove(n *swarmv1.Node) {
	delete(m.engines, n.GetId())
	if host := machineOf(n); m.skep[host] == n.GetId() {
		delete(m.skep, host)
	}
}

// successor returns the ID of the skep node on the same host if node is a paused or drained stock
// engine. Otherwise it returns node.
func (m machines) successor(node string) string {
	if host, ok := m.engines[node]; ok && m.skep[host] != "" {
		return m.skep[host]
	}
	return node
}
