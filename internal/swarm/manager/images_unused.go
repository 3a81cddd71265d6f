package manager

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/history"
)

// maxImageReferences limits the work of one request. A node asks about one image at a time.
const maxImageReferences = 1000

// IsUnused reports whether no service's current or previous version names an image, nor a stack's history.
// The caller learns neither which service does, nor any image that it has not asked about.
func (i *images) IsUnused(ctx context.Context, r *skepv1.IsUnusedRequest) (*skepv1.IsUnusedResponse, error) {
	if n := len(r.GetReferences()); n == 0 || n > maxImageReferences {
		return nil, status.Errorf(codes.InvalidArgument, "want 1 to %d references, not %d", maxImageReferences, n)
	}
	if err := i.catchUp(ctx); err != nil { // another manager may lead by now
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	var named extension.ImageSet
	view := i.store.View()
	for _, container := range history.Containers(view.Resources.ByKind(history.Kind)) {
		named.Add(container)
	}
	for s := range view.Services.Unordered() {
		named.Add(s.GetSpec().GetTask().GetContainer())
		named.Add(s.GetPreviousSpec().GetTask().GetContainer())
	}
	for _, ref := range r.GetReferences() {
		if named.Contains(ref) {
			return &skepv1.IsUnusedResponse{}, nil
		}
	}
	return &skepv1.IsUnusedResponse{Unused: true}, nil
}
