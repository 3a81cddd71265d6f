package create

import (
	"context"
	"errors"
	"regexp"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/multiengine/placement"
)

// CreateParsed creates the container on an engine that has the image or can get it.
func (cr *Creator) CreateParsed(ctx context.Context, r *Request) ([]byte, error) {
	if r.image != "" {
		// An image that only these engines hold may be in no registry: a pull would fail, or
		// get an unrelated image of the same name.
		by, err := cr.images.LocalOnly(ctx, r.image)
		if err != nil {
			return nil, err
		}
		if by != nil {
			return cr.createAtHolders(ctx, r, by)
		}
	}
	answer, err := cr.placeAndCreate(ctx, r)
	if moved := withImageOS(r, err); moved != nil {
		return cr.placeAndCreate(ctx, moved)
	}
	if missing := (*missingImageError)(nil); errors.As(err, &missing) {
		if by := cr.images.EnginesWith(r.image); len(by) > 0 {
			return cr.createAtHolders(ctx, r, by)
		}
	}
	return answer, err
}

// createAtHolders creates the container on an engine that has its image. If none of them is
// suitable, the image is copied to another engine.
func (cr *Creator) createAtHolders(ctx context.Context, r *Request, by []*engine.Engine) ([]byte, error) {
	there := *r
	there.copyImage = cr.cluster.InSwarm() // there, a holder may have the image without its name
	refused := there.Restrict(by, "image "+r.image)
	if refused == nil {
		answer, err := cr.placeAndCreate(ctx, &there)
		if unplaceable := (*placement.UnplaceableError)(nil); !errors.As(err, &unplaceable) {
			return answer, err
		}
		refused = err
	}
	copied := *r
	copied.copyImage = true
	if copied.Restrict(cr.enginesLike(by), "the platform of image "+r.image) != nil {
		return nil, refused
	}
	return cr.placeAndCreate(ctx, &copied)
}

// enginesLike returns the reachable engines with the same platform as one of the holders, on
// which their images can run.
func (cr *Creator) enginesLike(holders []*engine.Engine) []*engine.Engine {
	type platform struct{ os, architecture string }
	platforms := map[platform]bool{}
	for _, h := range holders {
		if id := h.Identity(); id != nil {
			platforms[platform{id.OSType, id.Architecture}] = true
		}
	}
	var like []*engine.Engine
	for _, e := range cr.cluster.Answering() {
		if id := e.Identity(); id != nil && platforms[platform{id.OSType, id.Architecture}] {
			like = append(like, e)
		}
	}
	return like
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
	answer, err := cr.sendCreate(ctx, e, r, r.image)
	if !isMissingImage(err, r.image) {
		return answer, err
	}
	image, bringErr := cr.bringImage(ctx, e, r)
	switch {
	case bringErr == nil:
		return cr.sendCreate(ctx, e, r, image)
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case r.copyImage && images.NeedsUser(bringErr):
		return nil, bringErr // for "no such image", clients would pull and show only the registry's error
	}
	return nil, &missingImageError{e, err, bringErr, r.copyImage}
}

// bringImage pulls or copies the image of a request to an engine, and returns its name there.
func (cr *Creator) bringImage(ctx context.Context, e *engine.Engine, r *Request) (string, error) {
	platform := r.Query.Get("platform")
	if r.copyImage {
		return cr.images.CopyTo(ctx, e, r.image, platform)
	}
	pullErr := cr.images.PullOn(ctx, e, r.image, platform, r.RegistryAuth)
	if pullErr != nil && cr.cluster.InSwarm() {
		// As for tasks. Otherwise all containers of a private image would gather on the few nodes
		// that were given a login.
		if id, err := cr.images.CopyTo(ctx, e, r.image, platform); err == nil {
			return id, nil
		}
	}
	return r.image, pullErr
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
