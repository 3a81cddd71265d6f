package create

import (
	"context"
	"errors"
	"regexp"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/state"
)

// CreateParsed creates the container on an engine that has the image or can get it.
func (cr *Creator) CreateParsed(ctx context.Context, r *Request) ([]byte, error) {
	r.meaning = cr.images.Confirm(ctx, r.image)
	if len(r.pin.IDs) > 0 {
		r.meaning = cr.images.Pinned(r.pin)
	}
	answer, err := cr.createWithImage(ctx, r)
	if doubt := r.meaning.Doubt(); doubt != nil && err == nil {
		answer = withWarning(answer, doubt.Error())
	}
	return answer, err
}

func (cr *Creator) createWithImage(ctx context.Context, r *Request) ([]byte, error) {
	// An image that only these engines hold may be in no registry: a pull would fail, or
	// get an unrelated image of the same name.
	by, err := cr.images.LocalOnly(ctx, r.meaning)
	if err != nil {
		return nil, err
	}
	if by != nil {
		return cr.createAtHolders(ctx, r, by)
	}
	answer, err := cr.placeAndCreate(ctx, r)
	if moved := withImageOS(r, err); moved != nil {
		return cr.placeAndCreate(ctx, moved)
	}
	if missing := (*missingImageError)(nil); errors.As(err, &missing) {
		if by := cr.images.EnginesWith(r.meaning); len(by) > 0 {
			return cr.createAtHolders(ctx, r, by)
		}
	}
	return answer, err
}

// createAtHolders creates the container on an engine that has its image. If none of them is
// suitable, the image is copied to another engine.
func (cr *Creator) createAtHolders(ctx context.Context, r *Request, by []*engine.Engine) ([]byte, error) {
	there := *r
	there.copyImage = true // a holder may have the image without its name
	refused := there.Restrict(by, "image "+r.image)
	if refused == nil {
		answer, err := cr.placeAndCreate(ctx, &there)
		if unplaceable := (*placement.UnplaceableError)(nil); !errors.As(err, &unplaceable) {
			return answer, err
		}
		refused = err
	}
	copied, like := *r, cr.enginesLike(by)
	copied.copyImage = true
	if copied.Restrict(like, "the platform of image "+r.image) == nil {
		answer, err := cr.placeAndCreate(ctx, &copied)
		if unplaceable := (*placement.UnplaceableError)(nil); !errors.As(err, &unplaceable) {
			return answer, err
		}
		refused = err
	}
	return cr.createWithOwnImage(ctx, r, like, refused)
}

// createWithOwnImage creates the container on an engine that cannot run the meant image, because it
// is not among like, but has another image of that name. If none is suitable, it returns refused.
func (cr *Creator) createWithOwnImage(
	ctx context.Context, r *Request, like []*engine.Engine, refused error,
) ([]byte, error) {
	others := slices.DeleteFunc(cr.cluster.Answering(), func(e *engine.Engine) bool {
		return slices.Contains(like, e) || !r.meaning.HasOwn(e)
	})
	own := *r
	own.meaning = &images.Meaning{}
	if len(others) == 0 || own.Restrict(others, "image "+r.image) != nil {
		return nil, refused
	}
	answer, err := cr.placeAndCreate(ctx, &own)
	if unplaceable := (*placement.UnplaceableError)(nil); errors.As(err, &unplaceable) {
		return nil, refused
	}
	if err != nil {
		return nil, err
	}
	return withWarning(answer, "image "+r.image+" is for another platform; the node's own image of that name is used"), nil
}

// enginesLike returns the reachable engines with the same platform as one of the holders, on
// which their images can run.
func (cr *Creator) enginesLike(holders []*engine.Engine) []*engine.Engine {
	var kinds []*engine.Engine // a holder of each platform
	isLike := func(e *engine.Engine) bool {
		return slices.ContainsFunc(kinds, func(h *engine.Engine) bool { return images.SamePlatform(h, e) })
	}
	for _, h := range holders {
		if !isLike(h) {
			kinds = append(kinds, h)
		}
	}
	return slices.DeleteFunc(cr.cluster.Answering(), func(e *engine.Engine) bool { return !isLike(e) })
}

// withImageOS returns a copy of r that is constrained to the operating system of its image
// if err reports that the engine has another one, else nil.
func withImageOS(r *Request, err error) *Request {
	if err == nil {
		return nil
	}
	m := images.OtherOS.FindStringSubmatch(err.Error())
	if m == nil {
		return nil
	}
	e, err := placement.ParseExpression("ostype==" + m[1])
	if err != nil {
		return nil
	}
	moved := *r
	moved.Constraints = append(r.Constraints[:len(r.Constraints):len(r.Constraints)], e)
	return &moved
}

// createOn creates the container on one engine. If the engine lacks the image, it is pulled
// or copied first.
func (cr *Creator) createOn(ctx context.Context, e *engine.Engine, r *Request) ([]byte, error) {
	var err error
	if r.meaning.NameFits(e) {
		var answer []byte
		if answer, err = cr.sendCreate(ctx, e, r, r.image); !isMissingImage(err, r.image) {
			return answer, err
		}
	} else {
		err = state.Errorf(errdefs.ErrNotFound, "No such image: %s", r.image)
	}
	image, bringErr := cr.bringImage(ctx, e, r)
	switch {
	case bringErr == nil:
		return cr.sendCreate(ctx, e, r, image)
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case r.copyImage && images.NeedsUser(bringErr):
		return nil, bringErr // for "no such image", clients would pull and show only the registry's error
	case !r.meaning.MayPullName():
		// Not "no such image" either: clients would pull another image of that name, and run it.
		return nil, state.Errorf(errdefs.ErrFailedPrecondition,
			"node %s cannot get image %s: %v", e.Name(), r.image, bringErr)
	}
	// Nor if the image is on a node that does not answer.
	if err := cr.images.CheckReachable(r.meaning); err != nil {
		return nil, err
	}
	return nil, &missingImageError{e, err, bringErr, r.copyImage}
}

// bringImage pulls or copies the image of a request to an engine, and returns its name there.
func (cr *Creator) bringImage(ctx context.Context, e *engine.Engine, r *Request) (string, error) {
	platform := r.Query.Get("platform")
	if r.copyImage {
		return cr.images.CopyTo(ctx, e, r.meaning, platform)
	}
	image, pullErr := cr.images.PullOn(ctx, e, r.meaning, platform, r.RegistryAuth)
	if pullErr != nil && (cr.cluster.InSwarm() || !r.meaning.MayPullName()) {
		// As for tasks. Otherwise all containers of a private image would gather on the few nodes
		// that were given a login.
		if id, err := cr.images.CopyTo(ctx, e, r.meaning, platform); err == nil {
			return id, nil
		}
	}
	return image, pullErr
}

// missingImageError is returned if an engine lacks an image and the pull or copy failed.
type missingImageError struct {
	engine         *engine.Engine
	missing, bring error
	copied         bool // copied from another engine instead of pulled
}

func (e *missingImageError) Error() string {
	how := "pulling"
	if e.copied {
		how = "copying"
	}
	return e.missing.Error() + " (and " + how + " it has failed: " + e.bring.Error() + ")"
}

func (e *missingImageError) Unwrap() error { return e.missing }

// isMissingImage reports whether a create failed because the engine lacks the image, rather
// than another object.
func isMissingImage(err error, image string) bool {
	return image != "" && errdefs.IsNotFound(err) && missingImage.MatchString(err.Error())
}

var missingImage = regexp.MustCompile(`(?i)^no such image|image \S* ?not found|repository \S* ?not found|repository does not exist|image not known`)
