package control

import (
	"context"
	"iter"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/compat"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func (s *Server) GetNode(ctx context.Context, req *swarmv1.GetNodeRequest) (*swarmv1.GetNodeResponse, error) {
	view, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	node, err := get(view.Nodes, "node", req.GetNodeId())
	if err != nil {
		return nil, err
	}
	return &swarmv1.GetNodeResponse{Node: withManager(node, s.raft.Managers())}, nil
}

// ListNodes filters nodes by host names as names. The label filter matches engine labels; the node
// label filter matches the labels that administrators have set.
func (s *Server) ListNodes(ctx context.Context, req *swarmv1.ListNodesRequest) (*swarmv1.ListNodesResponse, error) {
	view, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	f := req.GetFilters()
	nodes := selectSorted(nodeCandidates(view, f), func(n *swarmv1.Node) bool {
		return anyOf(f.GetMemberships(), n.GetSpec().GetMembership()) &&
			anyOf(f.GetRoles(), n.GetRole()) &&
			hasLabels(f.GetNodeLabels(), n.GetSpec().GetAnnotations().GetLabels()) &&
			matches(f, n.GetId(), &swarmv1.Annotations{
				Name:   n.GetDescription().GetHostname(),
				Labels: n.GetDescription().GetEngine().GetLabels(),
			})
	})
	managers := s.raft.Managers()
	for i := range nodes {
		nodes[i] = withManager(nodes[i], managers)
	}
	return &swarmv1.ListNodesResponse{Nodes: nodes}, nil
}

func nodeCandidates(view *store.View, f *swarmv1.ListNodesRequest_Filters) iter.Seq[*swarmv1.Node] {
	switch {
	case len(f.GetNames()) > 0:
		return each(f.GetNames(), view.Nodes.ByHostname)
	case len(f.GetIdPrefixes()) > 0:
		return each(f.GetIdPrefixes(), view.Nodes.Prefix)
	case len(f.GetRoles()) > 0:
		return each(f.GetRoles(), view.Nodes.ByRole)
	case len(f.GetMemberships()) > 0:
		return each(f.GetMemberships(), view.Nodes.ByMembership)
	}
	return view.Nodes.All()
}

// withManager adds the node's status as a manager. It is never stored, because it changes with
// every lost connection.
func withManager(node *swarmv1.Node, managers map[string]*swarmv1.ManagerStatus) *swarmv1.Node {
	manager := managers[node.GetId()]
	if manager == nil && node.GetManagerStatus() == nil {
		return node
	}
	node = store.Copy(node)
	node.ManagerStatus = manager
	return node
}

// UpdateNode stores the desired state of a node. Package roles then changes its role.
func (s *Server) UpdateNode(ctx context.Context, req *swarmv1.UpdateNodeRequest) (*swarmv1.UpdateNodeResponse, error) {
	if err := validate.Node(req.GetSpec()); err != nil {
		return nil, err
	}
	managers := s.raft.Managers()
	var lost error // if this manager was demoted
	if manager := managers[req.GetNodeId()]; manager != nil && req.GetSpec().GetDesiredRole() == swarmv1.NodeRole_WORKER {
		lost = s.raft.CanRemove(manager.GetRaftId())
	}
	var node *swarmv1.Node
	err := s.update(ctx, func(tx *store.Tx) error {
		old, err := getCurrent(tx.Nodes, "node", req.GetNodeId(), req.GetNodeVersion())
		if err != nil {
			return err
		}
		err = validate.Labels(skeplabel.OnNode, old.GetSpec().GetAnnotations(), req.GetSpec().GetAnnotations())
		if err != nil {
			return err
		}
		node = store.Copy(old)
		node.Spec = proto.CloneOf(req.GetSpec())
		if old.GetSpec().GetMembership() == swarmv1.NodeSpec_ACCEPTED {
			// Docker's API has no such field, and a node is accepted only once.
			node.Spec.Membership = swarmv1.NodeSpec_ACCEPTED
		}
		if node.GetSpec().GetAvailability() != swarmv1.NodeSpec_DRAIN {
			delete(node.GetSpec().GetAnnotations().GetLabels(), skeplabel.KeepData) // it holds for one drain
		}
		if wantsManager(old) && !wantsManager(node) {
			if isLastManager(tx.View, node.GetId(), managers) {
				return unmet("attempting to demote the last manager of the swarm")
			}
			if lost != nil {
				return unmet("can't remove member from the raft: this would result in a loss of quorum")
			}
		}
		if !wantsManager(old) && wantsManager(node) && isForeign(old) && !tx.InTakeover() {
			return unmet("node %s is in this swarm by its engine's own swarm mode, which cannot manage it: "+
				"leave the swarm there and join it by skep daemon, or return to Docker's managers with skep takeover --back", node.GetId())
		}
		if !wantsManager(old) && wantsManager(node) && extension.IsTooOld(old) {
			return unmet("%v", compat.TooOld(old.GetDescription().GetHostname()))
		}
		return replace(tx, old, node)
	})
	if err != nil {
		return nil, err
	}
	return &swarmv1.UpdateNodeResponse{Node: withManager(node, managers)}, nil
}

func wantsManager(node *swarmv1.Node) bool {
	return node.GetSpec().GetDesiredRole() == swarmv1.NodeRole_MANAGER
}

// isLastManager reports whether no other node will remain a manager.
func isLastManager(view *store.View, id string, managers map[string]*swarmv1.ManagerStatus) bool {
	if managers[id] == nil {
		return false // promoted, but not a manager yet
	}
	for other := range managers {
		if other != id && wantsManager(view.Nodes.Get(other)) {
			return false
		}
	}
	return true
}

// isForeign reports whether the node is a Docker Engine's own swarm node, not skep. Such a node
// must not be promoted, except in a takeover: it would get a manager's certificate, be rejected by
// the other managers, and not work any more.
func isForeign(node *swarmv1.Node) bool {
	d := node.GetDescription()
	return d.GetEngine() != nil && !extension.CapabilitiesOf(d).Skep
}
