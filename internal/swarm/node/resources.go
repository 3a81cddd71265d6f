package node

import (
	"context"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager"
)

// Resource returns a resource from the store of this node's manager, or nil. The error says why there is no manager.
func (n *Node) Resource(name string) (*swarmv1.Resource, error) {
	it, err := n.servingManager()
	if err != nil {
		return nil, err
	}
	return it.Store().View().Resources.ByName(name), nil
}

// CatchUp blocks until the store of this node's manager has all changes that were committed before the call. It fails
// without a majority of the managers.
func (n *Node) CatchUp(ctx context.Context) error {
	_, err := n.CurrentView(ctx)
	return err
}

// servingManager is like runningManager, but says why there is none.
func (n *Node) servingManager() (*manager.Manager, error) {
	if it := n.runningManager(); it != nil {
		return it, nil
	}
	if _, err := n.managerConn(); err != nil {
		return nil, err
	}
	return nil, ErrNotReady
}
