package node

import (
	"context"

	skepv1 "github.com/skep/skep/api/skep/v1"
)

// CheckVolume asks the managers about a volume of this node.
func (n *Node) CheckVolume(ctx context.Context, name string) (*skepv1.CheckVolumeResponse, error) {
	n.proveManager(ctx)
	request := &skepv1.NodeVolumeRequest{Volume: name}
	return askManagers(ctx, n, skepv1.NewNodeVolumesClient, skepv1.NodeVolumesClient.Check, request)
}

// VolumeRemoved reports to the managers that a user has removed a volume of this node.
func (n *Node) VolumeRemoved(ctx context.Context, name string) error {
	n.proveManager(ctx)
	request := &skepv1.NodeVolumeRequest{Volume: name}
	_, err := askManagers(ctx, n, skepv1.NewNodeVolumesClient, skepv1.NodeVolumesClient.Removed, request)
	return err
}
