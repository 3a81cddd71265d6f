package model

import (
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// ConstraintTarget returns the node with the attributes that placement constraints can name.
func (n *Node) ConstraintTarget() *swarmv1.Node {
	os, architecture, _ := strings.Cut(n.Platform, "/")
	role := swarmv1.NodeRole_WORKER
	if n.Manager {
		role = swarmv1.NodeRole_MANAGER
	}
	return &swarmv1.Node{
		Id: n.ID, Role: role, Status: &swarmv1.NodeStatus{Addr: n.Addr},
		Spec: &swarmv1.NodeSpec{Annotations: &swarmv1.Annotations{Labels: n.Labels}},
		Description: &swarmv1.NodeDescription{
			Hostname: n.Name, Platform: &swarmv1.Platform{Os: os, Architecture: architecture},
			Engine: &swarmv1.EngineDescription{Labels: n.EngineLabels},
		},
	}
}
