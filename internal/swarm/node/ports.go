package node

import (
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// PortConflicts returns the conflicts that the ports of a service have on this machine, or will have.
func (n *Node) PortConflicts(s *swarmv1.Service) []extension.PortConflict {
	if n.membership() == nil || n.components.PortConflicts == nil {
		return nil
	}
	return n.components.PortConflicts(s)
}
