package records

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// Successor returns the ID of the skep node on the same host if nodeID is a stock Docker Engine that is
// paused or drained, and that skep node takes its tasks over. Otherwise it returns nodeID.
//
// During `skep takeover --tasks`, a host is in the swarm twice, and both nodes see the same volumes.
func Successor(v *store.View, nodeID string) string {
	n := v.Nodes.Get(nodeID)
	if !extension.Stock(n) || n.GetSpec().GetAvailability() == swarmv1.NodeSpec_ACTIVE {
		return nodeID
	}
	// Before the tasks move, skep's nodes are drained, and an engine may be paused or drained for maintenance.
	tasksMove := extension.MovesTasks(v.Cluster())
	for other := range v.Nodes.ByHostname(n.GetDescription().GetHostname()) {
		takesOver := tasksMove || other.GetSpec().GetAvailability() == swarmv1.NodeSpec_ACTIVE
		if takesOver && tasks.SameHost(n, other) && extension.CapabilitiesOf(other.GetDescription()).Skep {
			return other.GetId()
		}
	}
	return nodeID
}

// Namesake returns a node that is up and has the hostname of a recorded node that is down or removed, as after a
// machine has left and joined again. Otherwise it returns nil.
func Namesake(v *store.View, recorded localvolume.Node) *swarmv1.Node {
	hostname := cmp.Or(v.Nodes.Get(recorded.ID).GetDescription().GetHostname(), recorded.Hostname)
	if hostname == "" || !tasks.NodeDown(v.Nodes.Get(recorded.ID)) {
		return nil
	}
	for other := range v.Nodes.ByHostname(hostname) {
		if !tasks.NodeDown(other) {
			return other
		}
	}
	return nil
}

// RejoinedAs returns the new node of a machine that has joined again, or nil. Until its former node is removed, the
// address must be the same too, which tells the machine from a clone.
func RejoinedAs(v *store.View, recorded localvolume.Node) *swarmv1.Node {
	former, n := v.Nodes.Get(recorded.ID), Namesake(v, recorded)
	if former != nil && !tasks.SameHost(former, n) {
		return nil
	}
	return n
}

// DescribeNode returns the present hostname and state of a recorded node.
func DescribeNode(v *store.View, recorded localvolume.Node) volumestatus.Node {
	n := v.Nodes.Get(recorded.ID)
	recorded.Hostname = cmp.Or(n.GetDescription().GetHostname(), recorded.Hostname)
	return volumestatus.Node{
		ID: recorded.ID, Hostname: recorded.Hostname,
		Down: n != nil && tasks.NodeDown(n), Removed: n == nil, Rejoined: Namesake(v, recorded) != nil,
	}
}

// FindNode returns the node with an ID or hostname. IDs come first, because workers choose their hostnames.
// Of several nodes with one hostname, it returns the only one that is not down.
func FindNode(v *store.View, ref string) (*swarmv1.Node, error) {
	if ref == "" {
		return nil, errdefs.ErrInvalidArgument.WithMessage("the hostname or ID of a node is required")
	}
	if n := v.Nodes.Get(ref); n != nil {
		return n, nil
	}
	named := slices.Collect(v.Nodes.ByHostname(ref))
	up := slices.DeleteFunc(slices.Clone(named), tasks.NodeDown)
	switch {
	case len(named) == 0:
		return nil, errdefs.ErrNotFound.WithMessage("no node has the hostname or ID " + ref + "; see docker node ls")
	case len(named) == 1:
		return named[0], nil
	case len(up) == 1:
		return up[0], nil
	}
	const mostShown = 5
	var ids []string
	for _, n := range named[:min(len(named), mostShown)] {
		ids = append(ids, n.GetId())
	}
	return nil, errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf(
		"%d nodes have the hostname %s; give the ID of one, such as %s", len(named), ref, strings.Join(ids, " or ")))
}
