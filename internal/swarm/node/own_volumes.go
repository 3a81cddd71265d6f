package node

import (
	"context"
	"errors"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/lease"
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

// Leases implements lease.Config.Ask. It asks all managers at once, because a lease must not depend on any one of them.
func (n *Node) Leases(ctx context.Context) (*skepv1.LeasesResponse, error) {
	if id, known := n.Identity(ctx); known && id == "" {
		return &skepv1.LeasesResponse{}, nil
	}
	n.mu.Lock()
	m := n.member
	knowsManagers := m != nil && m.remotes != nil
	n.mu.Unlock()
	if !knowsManagers {
		return nil, ErrNotReady
	}
	var first atomic.Pointer[skepv1.LeasesResponse]
	var sawOld atomic.Bool
	m.callAll(ctx, func(ctx context.Context, conn *grpc.ClientConn) error {
		managers := skepv1.NewNodeVolumesClient(conn)
		answer, err := managers.RenewLeases(ctx, &skepv1.LeasesRequest{})
		if status.Code(err) == codes.Unimplemented { // that manager or its leader is older than 0.5.0
			answer, err = managers.Leases(ctx, &skepv1.LeasesRequest{})
		}
		first.CompareAndSwap(nil, answer)
		sawOld.CompareAndSwap(false, status.Code(err) == codes.Unimplemented)
		return err
	}, func(*swarmv1.Peer) {})
	switch {
	case first.Load() != nil:
		return first.Load(), nil
	case sawOld.Load():
		return nil, lease.ErrOldManagers
	}
	return nil, errors.New("it reaches no manager that has a leader")
}

// halted returns agent.Config.Halted.
func (n *Node) halted() <-chan struct{} {
	if n.components.Leases == nil {
		return nil
	}
	return n.components.Leases.Halted()
}
