package node

import (
	"context"

	"github.com/skep/skep/internal/swarm/model/finding"
)

// ShutDown blocks until the node's tasks have left or stopped, because its machine shuts down. The node takes no
// tasks until skep starts again. Its manager runs on, and hands the leadership over when skep stops.
func (n *Node) ShutDown(ctx context.Context) error {
	m := n.membership()
	if m == nil || m.agent.Load() == nil {
		return nil // without an agent, the engine stops the containers
	}
	n.cfg.Findings.Replace("shutdown", finding.Finding{
		Check: finding.Node, Cause: "The node takes no tasks, because it was told that its machine shuts down.",
		Remedy: "If the machine stays up, restart skep there: systemctl restart skep-daemon",
	})
	err := m.agent.Load().ShutDown(ctx)
	if err == nil && n.components.Leases != nil {
		n.components.Leases.AwaitMoves(ctx)
	}
	return err
}
