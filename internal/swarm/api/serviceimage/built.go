package serviceimage

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// pushTimeout bounds the question whether a build was pushed. Most were not, and need no registry.
const pushTimeout = 5 * time.Second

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
	// With a deadline, other lookups would skip a registry that is only slow.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(pushTimeout, cancel).Stop()
	_, err := r.Registry.Digest(ctx, image, login)
	return err == nil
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

func (r *Resolver) keep(ctx context.Context, image *swarmv1.ResolvedImage) error {
	if r.Engines == nil || image.GetDigest() != "" || len(image.GetIds()) == 0 {
		return nil
	}
	return r.Engines.KeepImage(ctx, image.GetIds())
}
