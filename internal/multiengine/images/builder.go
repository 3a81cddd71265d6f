package images

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/skep/skep/internal/docker/engine"
)

// prepareTimeout limits the copies before a build.
const prepareTimeout = 10 * time.Minute

// PrepareBuilder must be called before a build on an engine. skep does not see which names the build uses or replaces,
// so it prepares all. It returns a warning for the user if FROM can still get an older image than a name means, or "".
func (im *Images) PrepareBuilder(ctx context.Context, e *engine.Engine) (warning string) {
	if !im.cluster.Trusted(e) {
		return ""
	}
	// If a client gives up waiting, its next attempt should not start a copy again.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), prepareTimeout)
	defer cancel()
	im.Sync(ctx)
	var older []string
	for _, img := range e.Images().All {
		for _, name := range img.RepoTags {
			if err := im.prepareName(ctx, e, im.Confirm(ctx, name)); err != nil && !isOtherPlatform(err) {
				older = append(older, fmt.Sprintf("%s (%v)", name, err))
			}
		}
	}
	if err := im.keepBuildsOfServices(ctx, e); err != nil {
		im.cluster.Config.Logger.Error("cannot protect the images of services; a build under their names may delete them",
			"node", e.Name(), "err", err)
	}
	if len(older) == 0 {
		return ""
	}
	im.cluster.Config.Logger.Warn("FROM gets older images on the engine of a build", "node", e.Name(), "images", older)
	return fmt.Sprintf("WARNING: on node %s, FROM gets an older image for %s", e.Name(), strings.Join(older, ", and for "))
}

// prepareName gives a name on an engine the image that it means, or returns why the engine keeps another one.
func (im *Images) prepareName(ctx context.Context, e *engine.Engine, m *Meaning) error {
	// Such engines may have users of their own.
	keepsNames := im.cluster.Config.RunHere || !im.cluster.InSwarm() && m.record.Observed
	switch {
	case m.doubt != nil:
		return fmt.Errorf("possibly: %w", m.doubt)
	case !m.HasOwn(e):
		return nil
	case keepsNames || im.originOf(ctx, m) != fromUser:
		return errors.New("if the build uses it, pull it or run skep image copy")
	}
	return im.updateName(ctx, e, m)
}

// updateName copies the meant image to an engine, and gives it the name there.
func (im *Images) updateName(ctx context.Context, e *engine.Engine, m *Meaning) error {
	id, err := im.CopyTo(ctx, e, m, "")
	if err != nil {
		return err
	}
	// Another build may have taken the name during the copy.
	if err := e.RefreshImages(ctx); err != nil {
		return err
	}
	im.EngineChanged(e)
	im.Sync(ctx)
	if now := im.Meaning(m.ref.given); !now.HasOwn(e) || !containsID(m.images, now.images[0].ID) {
		return nil
	}
	defer im.Sync(ctx) // before a build can give the name back
	defer im.reread(ctx, []*engine.Engine{e})
	return addName(ctx, e, id, m.ref.given)
}

// addName gives an image a name with a tag, on one engine.
func addName(ctx context.Context, e *engine.Engine, id, name string) error {
	query := url.Values{"repo": {WithoutTag(name)}, "tag": {strings.TrimPrefix(name, WithoutTag(name)+":")}}
	tag := engine.Request{Method: http.MethodPost, Path: "/images/" + id + "/tag", Query: query}
	return e.Call(ctx, tag, nil, nil)
}
