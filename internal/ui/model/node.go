package model

import (
	"cmp"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/extension"
)

const nanoCPUs = 1e9

// convertNode converts a node of a swarm.
func convertNode(n *swarm.Node) *Node {
	d := &n.Description
	can := extension.CapabilitiesOfAPI(d.Engine.Plugins...)
	out := &Node{
		ID: n.ID, Name: cmp.Or(d.Hostname, n.Spec.Name, n.ID), Addr: n.Status.Addr,
		Manager: n.Spec.Role == swarm.NodeRoleManager, Availability: string(n.Spec.Availability),
		State: string(n.Status.State), Message: n.Status.Message, Silent: extension.MissedHeartbeats(n.Status),
		Engine: d.Engine.EngineVersion, Platform: platform(d.Platform.OS, d.Platform.Architecture), Labels: n.Spec.Labels,
		CPUs: float64(d.Resources.NanoCPUs) / nanoCPUs, Memory: d.Resources.MemoryBytes,
		Skep: can.Skep, engineAPI: can.EngineAPI, EngineLabels: d.Engine.Labels,
	}
	if m := n.ManagerStatus; m != nil {
		out.Leader, out.Unreachable = m.Leader, m.Reachability == swarm.ReachabilityUnreachable
		if out.Unreachable && out.Message == "" {
			out.Message = "the other managers cannot reach this manager"
		}
	}
	return out
}

// platform returns OS/ARCH as image manifests spell it: linux/amd64, not linux/x86_64.
func platform(os, architecture string) string {
	if os == "" || architecture == "" {
		return os
	}
	return os + "/" + constraint.Architecture(architecture)
}

// fullNode returns a node with its tasks and the sum of their reservations.
func (c *cluster) fullNode(n *nodeState) *Node {
	out := *n.base
	out.Tasks = make([]*Task, 0, len(n.tasks))
	for _, t := range n.tasks {
		out.Tasks = append(out.Tasks, c.task(t))
		if t.holdsReservations() {
			out.ReservedCPUs += t.base.Resources.ReservedCPUs
			out.ReservedMemory += t.base.Resources.ReservedMemory
		}
	}
	slices.SortFunc(out.Tasks, func(a, b *Task) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), b.Created.Compare(a.Created), compareNames(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	return &out
}

// rank returns a sort key that puts active tasks first.
func rank(t *Task) int {
	if t.Active() {
		return 0
	}
	return 1
}
