package swarmengine

import (
	"context"
	"slices"

	"github.com/containerd/errdefs"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/images"
)

// CopyImage implements node.Engines.
func (e *Engine) CopyImage(ctx context.Context, nodeID, image string, ids []string) (*skepv1.BringResponse, error) {
	address, known := e.engines.addressOfNode(nodeID)
	if !known {
		return nil, errdefs.ErrUnavailable.WithMessage("the engine of node " + nodeID + " is not reachable")
	}
	brought, err := e.cluster.Images.BringImage(ctx, address, image, ids)
	if err != nil {
		return nil, err
	}
	return &skepv1.BringResponse{ImageId: brought.ID, OwnImage: brought.Own}, nil
}

// ResolveImage implements serviceimage.Engines.
func (e *Engine) ResolveImage(ctx context.Context, name string) images.Resolved {
	e.Ready(ctx)
	return e.cluster.Images.Resolve(ctx, name)
}

// LastKnownImage implements serviceimage.Engines.
func (e *Engine) LastKnownImage(ctx context.Context, name string) images.Resolved {
	e.Ready(ctx)
	return e.cluster.Images.LastKnown(name)
}

// KeepImage implements serviceimage.Engines.
func (e *Engine) KeepImage(ctx context.Context, ids []string) error {
	return e.cluster.Images.Keep(ctx, ids)
}

// RecordPush implements serviceimage.Engines.
func (e *Engine) RecordPush(ctx context.Context, name, id string) {
	_ = e.cluster.Images.RecordPush(ctx, name, id) // the next lookup asks the registry again
}

// ImagesOfService implements serviceimage.Engines.
func (e *Engine) ImagesOfService(ctx context.Context, serviceID string) (ids []string) {
	q := engine.TaskQuery{Filters: apifilter.Args{}.With("label", "com.docker.swarm.service.id="+serviceID)}
	tasks, silent := e.cluster.AskTasks(ctx, e.cluster.Engines(), q)
	for _, c := range tasks {
		if !slices.Contains(silent, c.Engine) {
			ids = append(ids, c.ImageID)
		}
	}
	return ids
}
