package manager

import (
	"context"
	"log/slog"

	"github.com/containerd/errdefs"
	"golang.org/x/sync/singleflight"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// BringFunc copies an image to a node from another node that has it. ids identify the image; without
// them, its name does. If no node has it, the error is of kind errdefs.ErrNotFound. If the image must
// not be copied, the kind is errdefs.ErrFailedPrecondition.
type BringFunc func(ctx context.Context, nodeID, image string, ids []string) (*skepv1.BringResponse, error)

// images gets nodes the images that their tasks need. Nodes send the ID of a task, not the name of
// an image, so they can only get images of their own tasks.
type images struct {
	skepv1.UnimplementedImagesServer
	store     *store.Store
	catchUp   func(context.Context) error
	copyImage BringFunc   // nil if managers can't connect to engines
	resolve   ResolveFunc // nil if names are not resolved
	lookups   singleflight.Group
	log       *slog.Logger
}

// callersTask returns a task that has an image, and that the calling node is to run.
func callersTask(ctx context.Context, view *store.View, id string) (*swarmv1.Task, error) {
	t, node := view.Tasks.Get(id), rpc.CallerFrom(ctx).NodeID
	if t == nil || !tasks.Occupies(t) || t.GetNodeId() != node || t.GetSpec().GetContainer().GetImage() == "" {
		return nil, status.Errorf(codes.PermissionDenied, "node %s has no task %s with an image", node, id)
	}
	return t, nil
}

func (i *images) Bring(ctx context.Context, r *skepv1.BringRequest) (*skepv1.BringResponse, error) {
	t, err := callersTask(ctx, i.store.View(), r.GetTaskId())
	if err != nil {
		return nil, err
	}
	if i.copyImage == nil {
		return i.UnimplementedImagesServer.Bring(ctx, r)
	}
	image, ids := extension.ImageToCopy(t.GetSpec().GetContainer())
	brought, err := i.copyImage(ctx, t.GetNodeId(), image, ids)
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
