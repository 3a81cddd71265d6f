package manager

import (
	"context"

	"github.com/containerd/errdefs"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/swarm/extension"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/tasks"
	"github.com/skep/skep/internal/swarm/rpc"
)

// BringFunc copies an image to a node from another node that has it. ids identify the image; without
// them, its name does. If no node has it, the error is of kind errdefs.ErrNotFound. If the image must
// not be copied, the kind is errdefs.ErrFailedPrecondition.
type BringFunc func(ctx context.Context, nodeID, image string, ids []string) (*skepv1.BringResponse, error)

// images copies images to nodes whose tasks need them. Nodes send the ID of a task, not the name of
// an image, so they can only get images of their own tasks.
type images struct {
	skepv1.UnimplementedImagesServer
	store     *store.Store
	copyImage BringFunc // nil if managers can't connect to engines
}

func (i *images) Bring(ctx context.Context, r *skepv1.BringRequest) (*skepv1.BringResponse, error) {
	t := i.store.View().Tasks.Get(r.GetTaskId())
	image := t.GetSpec().GetContainer().GetImage()
	switch node := rpc.CallerFrom(ctx).NodeID; {
	case t == nil || !tasks.Occupies(t) || t.GetNodeId() != node || image == "":
		return nil, status.Errorf(codes.PermissionDenied, "node %s has no task %s with an image", node, r.GetTaskId())
	case i.copyImage == nil:
		return i.UnimplementedImagesServer.Bring(ctx, r)
	}
	resolved := extension.ResolvedImage(t.GetSpec().GetContainer())
	if resolved != nil && len(resolved.GetIds()) == 0 {
		image = extension.NameWithDigest(resolved)
	}
	brought, err := i.copyImage(ctx, t.GetNodeId(), image, resolved.GetIds())
	if err != nil {
		code := codes.Unavailable
		switch {
		case errdefs.IsNotFound(err):
			code = codes.NotFound
		case errdefs.IsFailedPrecondition(err):
			code = codes.FailedPrecondition
		}
		return nil, status.Error(code, err.Error())
	}
	return brought, nil
}

// Store returns this manager's replica of the swarm's state. Callers only read it.
func (m *Manager) Store() *store.Store { return m.store }
