package roles

import (
	"cmp"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// step is one change of a node.
type step struct {
	action action
	nodeID string
	raftID uint64 // 0 if the node is not a member
}

type action string

const (
	promote action = "promote"
	// demote removes the raft member first, if there is one. The node may no longer exist.
	demote action = "demote"
	// transferLeadership is used for the leader itself: the next leader demotes it.
	transferLeadership action = "transfer leadership"
)

// plan returns the steps, in order, after which all nodes have their desired role and only managers
// are raft members. Unreachable members are removed first, because they don't contribute to the
// quorum, and this manager last.
func plan(view *store.View, managers map[string]*swarmv1.ManagerStatus, self string) []step {
	var steps, leaving []step
	for node := range view.Nodes.ByRole(swarmv1.NodeRole_WORKER) {
		if wantsManager(node) {
			steps = append(steps, step{action: promote, nodeID: node.GetId()})
		}
	}
	for node := range view.Nodes.ByRole(swarmv1.NodeRole_MANAGER) {
		if !wantsManager(node) && managers[node.GetId()] == nil {
			steps = append(steps, step{action: demote, nodeID: node.GetId()})
		}
	}
	for id, manager := range managers {
		if !wantsManager(view.Nodes.Get(id)) {
			leaving = append(leaving, step{action: demote, nodeID: id, raftID: manager.GetRaftId()})
		}
	}
	slices.SortFunc(leaving, func(a, b step) int {
		return cmp.Or(
			cmp.Compare(removalOrder(a, managers, self), removalOrder(b, managers, self)),
			cmp.Compare(a.nodeID, b.nodeID))
	})
	if last := len(leaving) - 1; last >= 0 && leaving[last].nodeID == self {
		if len(leaving) == len(managers) {
			leaving = leaving[:last] // no other manager would remain to lead
		} else {
			leaving[last].action = transferLeadership
		}
	}
	return append(steps, leaving...)
}

func wantsManager(node *swarmv1.Node) bool {
	return node.GetSpec().GetDesiredRole() == swarmv1.NodeRole_MANAGER // false if there is no node
}

func removalOrder(s step, managers map[string]*swarmv1.ManagerStatus, self string) int {
	switch {
	case s.nodeID == self:
		return 2
	case managers[s.nodeID].GetReachability() == swarmv1.RaftMemberStatus_REACHABLE:
		return 1
	}
	return 0
}
