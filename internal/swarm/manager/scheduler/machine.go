package scheduler

import (
	"fmt"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/tasksite"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// A replica from a Compose file that uses the network or the ports of its machine stays on that machine, because its
// clients know that address. It leaves when the node is down, is drained or no longer meets the constraints, and when
// its data is elsewhere.

func (cs *clusterState) trackHostNetwork(n *swarmv1.Network) {
	if tasks.NetworkDriver(n) == "host" {
		cs.hostNetwork = n.GetId()
	}
}

// keepsMachine reports whether the rule of this file applies to a task that waits for a node.
func (cs *clusterState) keepsMachine(t *swarmv1.Task) bool {
	isReplica := t.GetNodeId() == "" && t.GetJobIteration() == nil
	return isReplica && skeplabel.IsCompose(t.GetServiceAnnotations()) && cs.usesNodeAddress(t)
}

func (cs *clusterState) usesNodeAddress(t *swarmv1.Task) bool {
	isHost := func(a *swarmv1.NetworkAttachmentConfig) bool { return a.GetTarget() == cs.hostNetwork }
	return slices.ContainsFunc(t.GetSpec().GetNetworks(), isHost) ||
		slices.ContainsFunc(t.GetEndpoint().GetSpec().GetPorts(), inHostMode)
}

func inHostMode(p *swarmv1.PortConfig) bool { return p.GetPublishMode() == swarmv1.PortConfig_HOST }

// machineOf returns the ID of the node on which the only task of g must stay, or "".
func (cs *clusterState) machineOf(view *store.View, g *group) string {
	t := g.first()
	if g.site.Node != "" || !cs.keepsMachine(t) {
		return ""
	}
	last := view.Tasks.Get(replacedBy(t))
	if last == nil {
		last = records.LastStarted(view, t, "")
	}
	id := last.GetNodeId()
	if !cs.usesNodeAddress(last) || !g.site.Allows(id) || !tasksite.MayUse(view, t, id) {
		return ""
	}
	for other := range view.Tasks.ByNode(id) {
		if other.GetServiceId() == t.GetServiceId() && other.GetSlot() != t.GetSlot() && tasks.Running(other) {
			return "" // another replica serves the address, and may have the port that t needs
		}
	}
	return id
}

// explainOnlyNode returns why the task of g does not fit on the only node that will do. advice follows the node's
// name, and has %s for that name.
func (cs *clusterState) explainOnlyNode(g *group, n *swarmv1.Node, advice string) extension.Wait {
	refusal := cs.nodes.ExplainOn(g.requirements, n.GetId())
	name := localvolume.NodeOf(n)
	details := fmt.Sprintf("%s on %s, "+advice, refusal.Reason(), name, name)
	return extension.NoNodeWait(details, n.GetId(), refusal.Wait().Cause.GetRefusals()...)
}

// usesMachine reports whether a task has mounts or ports that belong to its machine.
func usesMachine(t *swarmv1.Task) bool {
	isOfHost := func(p *swarmv1.PortConfig) bool { return p.GetPublishMode() == swarmv1.PortConfig_HOST }
	hasMounts := len(t.GetSpec().GetContainer().GetMounts()) > 0
	return hasMounts || slices.ContainsFunc(t.GetEndpoint().GetSpec().GetPorts(), isOfHost)
}
