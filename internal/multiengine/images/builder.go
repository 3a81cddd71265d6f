package images

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/skep/skep/internal/docker/engine"
)

// prepareTimeout limits the copies before a build.
const prepareTimeout = 10 * time.Minute

// PrepareBuilder gives the names on an engine the images that they mean. A build resolves FROM on its own engine,
// and skep does not see which names it uses.
//
// Only names that users have built, loaded, imported, committed or tagged are updated: for those of a registry,
// `docker build --pull` does that. A failure is only logged, since the build may not use that name.
func (im *Images) PrepareBuilder(ctx context.Context, e *engine.Engine) {
	if !im.cluster.Trusted(e) {
		return
	}
	// If a client gives up waiting, its next attempt should not start the copy again.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), prepareTimeout)
	defer cancel()
	for _, n := range im.outdatedNames() {
		if !n.meaning.record.isLocal() || !slices.Contains(enginesOf(n.holders), e) {
			continue
		}
		if err := im.updateName(ctx, e, n.meaning); err != nil && !isOtherPlatform(err) {
			im.cluster.Config.Logger.Warn("cannot update an image on the engine of a build; FROM gets an older one",
				"image", n.meaning.ref.given, "node", e.Name(), "err", err)
		}
	}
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
	if now := im.Meaning(m.ref.given); !now.record.At.Equal(m.record.At) || !now.HasOwn(e) {
		return nil
	}
	defer im.cluster.RefreshImages(ctx, e)
	tag := engine.Request{Method: http.MethodPost, Path: "/images/" + id + "/tag", Query: url.Values{"repo": {m.ref.given}}}
	return e.Call(ctx, tag, nil, nil)
}
