package images

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/fanout"
)

// prepareTimeout limits the copies before a build.
const prepareTimeout = 10 * time.Minute

// PrepareBuilder must be called before a build on an engine. skep does not see which names the build uses or replaces,
// so it prepares all. A failure is only logged, since it may not concern this build.
func (im *Images) PrepareBuilder(ctx context.Context, e *engine.Engine) {
	if !im.cluster.Trusted(e) {
		return
	}
	// If a client gives up waiting, its next attempt should not start a copy again.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), prepareTimeout)
	defer cancel()
	im.updateNames(ctx, e)
	if err := im.keepBuildsOfServices(ctx, e); err != nil {
		im.cluster.Config.Logger.Error("cannot protect the images of services; a build under their names may delete them",
			"node", e.Name(), "err", err)
	}
}

// updateNames gives the names on an engine the images that they mean, since FROM gets the engine's own.
func (im *Images) updateNames(ctx context.Context, e *engine.Engine) {
	if im.cluster.Config.RunHere { // each machine's images belong to its own users
		return
	}
	for _, img := range e.Images().All {
		for _, name := range img.RepoTags {
			if !im.needsUpdate(ctx, e, name) {
				continue
			}
			if err := im.updateName(ctx, e, im.Meaning(name)); err != nil && !isOtherPlatform(err) {
				im.cluster.Config.Logger.Error("cannot update an image on the engine of a build; FROM gets an older one",
					"image", name, "node", e.Name(), "err", err)
			}
		}
	}
}

// needsUpdate reports whether a name means another image than the engine's, and one that no registry has. For the
// others, there is `docker build --pull`.
func (im *Images) needsUpdate(ctx context.Context, e *engine.Engine, name string) bool {
	// Without a swarm, engines may have users of their own. Only a name that was given through skep replaces theirs.
	if !im.cluster.InSwarm() && !im.recordOf(parseImageRef(name)).isLocal() {
		return false
	}
	if !im.Meaning(name).HasOwn(e) {
		return false
	}
	now, err := im.resolve(ctx, name, fanout.AnswerTimeout)
	return err == nil && now.Local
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
	im.RecordChanges(ctx)
	if now := im.Meaning(m.ref.given); !now.HasOwn(e) || !containsID(m.images, now.images[0].ID) {
		return nil
	}
	defer im.cluster.RefreshImages(ctx, e)
	return addName(ctx, e, id, m.ref.given)
}

// addName tags an image on one engine.
func addName(ctx context.Context, e *engine.Engine, id, name string) error {
	tag := engine.Request{Method: http.MethodPost, Path: "/images/" + id + "/tag", Query: url.Values{"repo": {name}}}
	return e.Call(ctx, tag, nil, nil)
}
