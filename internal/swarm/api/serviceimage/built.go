package serviceimage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// briefTimeout bounds the questions to a registry that most requests do not depend on.
const briefTimeout = 5 * time.Second

// noticePush returns the image that a spec's name means in the swarm, after asking the registry whether it has a build
// that may have been pushed.
func (r *Resolver) noticePush(ctx context.Context, spec *swarmv1.ServiceSpec, held images.Resolved) images.Resolved {
	if !held.MayBePushed || held.Doubt != nil || r.prefersLocal(spec) {
		return held
	}
	name, digest, _ := strings.Cut(spec.GetTask().GetContainer().GetImage(), "@")
	id := held.IDs[0]
	if digest != id && !r.registryHas(ctx, images.WithoutTag(name)+"@"+id, loginOf(spec)) {
		return held
	}
	r.Engines.RecordPush(ctx, name, id)
	return images.Resolved{IDs: held.IDs, Digest: id}
}

func (r *Resolver) registryHas(ctx context.Context, image, login string) bool {
	ctx, cancel := briefly(ctx)
	defer cancel()
	_, err := r.Registry.Digest(ctx, image, login)
	return err == nil
}

// briefly returns a context that is canceled after briefTimeout. With a deadline, other lookups would skip a registry
// that is only slow.
func briefly(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	late := time.AfterFunc(briefTimeout, func() { cancel(errors.New("its registry is slow to answer")) })
	return ctx, func() {
		late.Stop()
		cancel(nil)
	}
}

// keepBuild protects a service's image, if no registry has it, against the next build under its name. Tasks need it
// until the next update, and a rollback after that. Requests that do not name the image, such as scaling, skip this.
func (r *Resolver) keepBuild(ctx context.Context, req Request) (warnings []string) {
	old := extension.ResolvedImage(req.Old.GetTask().GetContainer())
	image := extension.ResolvedImage(req.Spec.GetTask().GetContainer())
	if slices.Equal(old.GetIds(), image.GetIds()) && !req.LookedUp {
		return nil
	}
	if err := r.keep(ctx, image); err != nil {
		return []string{fmt.Sprintf("the next build of %s may delete the image of this service: %v. To try again, "+
			"run: docker service update --image %[1]s %[3]s", image.GetName(), err, req.Spec.GetAnnotations().GetName())}
	}
	return nil
}

// IsLost reports whether an image is from no registry, and no engine that answers has it.
func (r *Resolver) IsLost(ctx context.Context, image *swarmv1.ResolvedImage) bool {
	isHeld := func(id string) bool { return len(r.Engines.ResolveImage(ctx, id).IDs) > 0 }
	return r.Engines != nil && image.GetDigest() == "" && !slices.ContainsFunc(image.GetIds(), isHeld)
}

func (r *Resolver) keep(ctx context.Context, image *swarmv1.ResolvedImage) error {
	if r.Engines == nil || image.GetDigest() != "" || len(image.GetIds()) == 0 {
		return nil
	}
	return r.Engines.KeepImage(ctx, image.GetIds())
}
