package manager

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// ResolveFunc returns the image that the name in a spec means now. Without askRegistry it looks only in the
// swarm, and returns nil if it finds none.
type ResolveFunc func(ctx context.Context, spec *swarmv1.ServiceSpec, askRegistry bool) (*swarmv1.ResolvedImage, error)

// Resolve gives a task the image of its service, and resolves that first if no other task has caused it. Nodes
// are not trusted, so the managers ask the registry themselves.
func (i *images) Resolve(ctx context.Context, r *skepv1.ResolveRequest) (*skepv1.ResolveResponse, error) {
	view := i.store.View()
	t, err := callersTask(ctx, view, r.GetTaskId())
	if err != nil {
		return nil, err
	}
	if i.resolve == nil {
		return i.UnimplementedImagesServer.Resolve(ctx, r)
	}
	if s := view.Services.Get(t.GetServiceId()); awaitsImage(s) && tasks.UpToDate(s, t) {
		key := fmt.Sprint(s.GetId(), " ", s.GetSpecVersion().GetIndex(), " ", r.GetPulled())
		_, err, _ := i.lookups.Do(key, func() (any, error) { return nil, i.resolveService(ctx, s, r.GetPulled()) })
		if err != nil {
			return nil, status.Error(codes.Unavailable, err.Error())
		}
	}
	var image *swarmv1.ResolvedImage
	err = i.store.Update(ctx, func(tx *store.Tx) (err error) {
		image, err = giveServicesImage(tx, t.GetId())
		return err
	})
	if err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return &skepv1.ResolveResponse{Digest: image.GetDigest(), Ids: image.GetIds()}, nil
}

func awaitsImage(s *swarmv1.Service) bool {
	return extension.AwaitsImage(s.GetSpec().GetTask().GetContainer())
}

// resolveService stores which image a service means. The spec keeps its version: this is not an update.
func (i *images) resolveService(ctx context.Context, s *swarmv1.Service, askRegistry bool) error {
	image, err := i.resolve(ctx, s.GetSpec(), askRegistry)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		// The registry serves nodes, but not managers. Later tasks must not wait for more attempts.
		image = nil
		i.log.Error("cannot resolve an image that a node has pulled; tasks of the service may get different images",
			"service", s.GetSpec().GetAnnotations().GetName(), "err", err)
	case image == nil:
		return nil
	default:
		image.Late = true
	}
	return i.store.Update(ctx, func(tx *store.Tx) error {
		now := tx.Services.Get(s.GetId())
		if !awaitsImage(now) || tasks.ReplacesTasks(s.GetSpec(), now.GetSpec()) {
			return nil
		}
		now = store.Copy(now)
		now.Spec = swarmv1.Shallow(now.GetSpec())
		now.Spec.Task = extension.WithImageRecord(now.GetSpec().GetTask(), image)
		return tx.Update(now)
	})
}

// giveServicesImage stores the image of a task's service in the task, if it awaits that image. It returns the
// task's image, or nil if that is still unresolved.
func giveServicesImage(tx *store.Tx, taskID string) (*swarmv1.ResolvedImage, error) {
	t := tx.Tasks.Get(taskID)
	if !extension.AwaitsImage(t.GetSpec().GetContainer()) {
		return extension.ResolvedImage(t.GetSpec().GetContainer()), nil
	}
	s := tx.Services.Get(t.GetServiceId())
	image := extension.ResolvedImage(s.GetSpec().GetTask().GetContainer())
	if image == nil {
		return nil, nil
	}
	t = store.Copy(t)
	t.Spec = extension.WithImageRecord(t.GetSpec(), image)
	if !tasks.UpToDate(s, t) {
		return nil, nil // the image is that of another version
	}
	return image, tx.Update(t)
}
