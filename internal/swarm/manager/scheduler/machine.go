package scheduler

import (
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/extension"
)

// machine identifies the machine of a node. While tasks move from Docker Engines to skep, a machine
// is two nodes of the swarm, which have the same local volumes.
type machine struct{ hostname, address string }

func machineOf(n *swarmv1.Node) machine {
	return machine{n.GetDescription().GetHostname(), n.GetStatus().GetAddr()}
}

// machines finds the node of skep on the machine of an engine.
type machines struct {
	engines map[string]machine // engines without skep that take no new tasks, by node ID
	skep    map[machine]string // IDs of skep's nodes
}

func newMachines() machines {
	return machines{engines: map[string]machine{}, skep: map[machine]string{}}
}

func (m machines) update(n *swarmv1.Node) {
	at := machineOf(n)
	switch {
	case at.address == "": // not reported yet
	case !extension.Stock(n):
		m.skep[at] = n.GetId()
	case n.GetSpec().GetAvailability() != swarmv1.NodeSpec_ACTIVE:
		m.engines[n.GetId()] = at
	default:
		delete(m.engines, n.GetId())
	}
}

func (m machines) remove(n *swarmv1.Node) {
	delete(m.engines, n.GetId())
	if at := machineOf(n); m.skep[at] == n.GetId() {
		delete(m.skep, at)
	}
}

// successor returns the node that gets the tasks of a node's machine: the node itself, or skep's if
// the node is an engine that takes no new tasks.
func (m machines) successor(node string) string {
	if at, ok := m.engines[node]; ok && m.skep[at] != "" {
		return m.skep[at]
	}
	return node
}
