package serviceimage

import (
	"context"
	"fmt"

	"github.com/opencontainers/go-digest"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// The warnings of this file are about versions with an unresolved name: an older release has stored them, or the
// registry did not answer. Each of their tasks gets what the name means at its start.

// warnOfMixedBuilds warns if a service's name stays unresolved, and a user has given it to another image than its
// tasks run.
func (r *Resolver) warnOfMixedBuilds(ctx context.Context, req Request) []string {
	container := req.Spec.GetTask().GetContainer()
	if extension.ResolvedImage(container) != nil {
		return nil
	}
	held := r.lastKnown(ctx, container.GetImage())
	if !held.Local || r.otherImage(ctx, req.ServiceID, &swarmv1.ResolvedImage{Ids: held.IDs}) == "" {
		return nil
	}
	return []string{fmt.Sprintf("tasks run an earlier %s, and new ones may get the present one; to give that to all, "+
		"run: docker service update --force %s", container.GetImage(), req.Spec.GetAnnotations().GetName())}
}

// warnOfLostImage warns if an update gives a name a new image, and a rollback will not undo that. The image of the
// running tasks is not stored for the rollback, because workers report it, and other nodes would then run it.
func (r *Resolver) warnOfLostImage(ctx context.Context, req Request) []string {
	image := extension.ResolvedImage(req.Spec.GetTask().GetContainer())
	if !isFirstResolved(req.Old, req.Spec) || len(image.GetIds()) == 0 {
		return nil
	}
	id := r.otherImage(ctx, req.ServiceID, image)
	if id == "" {
		return nil
	}
	if digest.Digest(id).Validate() != nil { // a worker's text, which the user would paste into a shell
		id = "ID"
	}
	return []string{fmt.Sprintf("a rollback of this update will not bring back the earlier %s, since only its name "+
		"was stored; to get that back, run: docker service update --image %s %s",
		image.GetName(), id, req.Spec.GetAnnotations().GetName())}
}

// RollbackWarnings returns a warning if a rollback from one spec to another may not change the image.
func RollbackWarnings(from, to *swarmv1.ServiceSpec) []string {
	if !isFirstResolved(to, from) {
		return nil
	}
	return []string{fmt.Sprintf("the previous version has only the name %s, so its tasks get the image that has "+
		"this name now", to.GetTask().GetContainer().GetImage())}
}

// isFirstResolved reports whether two specs have the same tag, and only the later one says which image that means.
func isFirstResolved(earlier, later *swarmv1.ServiceSpec) bool {
	was, is := earlier.GetTask().GetContainer(), later.GetTask().GetContainer()
	_, pinned := splitImage(was.GetImage())
	return SameTag(was.GetImage(), is.GetImage()) && pinned == "" &&
		extension.ResolvedImage(was) == nil && extension.ResolvedImage(is) != nil
}

// otherImage returns the ID of an image that a container of a service runs in place of this one, or "".
func (r *Resolver) otherImage(ctx context.Context, serviceID string, image *swarmv1.ResolvedImage) string {
	if r.Engines == nil {
		return ""
	}
	for _, id := range r.Engines.ImagesOfService(ctx, serviceID) {
		if !extension.SameImage(image, &swarmv1.ResolvedImage{Ids: []string{id}}) {
			return id
		}
	}
	return ""
}
