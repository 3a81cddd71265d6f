package images

import (
	"context"
	"slices"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/fanout"
)

// Resolved is the image that a name means in the cluster: the one that `docker image inspect` shows.
type Resolved struct {
	// IDs has the image's ID for each image store and platform, the best first.
	IDs []string
	// Digest is that of the image's manifest or index in the name's repository. It is empty unless
	// the image is known to have been pulled from there, or pushed there.
	Digest string
	// Local is set if a user is known to have built, loaded, imported, committed or tagged the image,
	// and has not pushed it. A registry's image of that name is another one.
	Local bool
	// MayBePushed is set with Local if only the registry can tell whether it has the image; see RecordPush. The
	// first ID is then the image's digest.
	MayBePushed bool
}

// Resolve returns the image that a name means now. Its error is of kind errdefs.ErrNotFound if no
// engine has one that counts.
func (im *Images) Resolve(ctx context.Context, name string) (Resolved, error) {
	// A deploy resolves many names at a time, and containerd's store reads all manifests for each list.
	im.cluster.RefreshEach(ctx, "images", im.cluster.TrustedEngines(), func(e *engine.Engine, ctx context.Context) error {
		_, err := im.refreshes.Do(ctx, e.Address().String(), func(ctx context.Context) (struct{}, error) {
			return struct{}{}, e.RefreshImages(ctx)
		})
		return err
	})
	return im.resolve(ctx, name, fanout.AnswerTimeout)
}

// shortPatience is how long LastKnown waits for an engine to say where it has got an image.
const shortPatience = 200 * time.Millisecond

// LastKnown is like Resolve, but relies on the events of the engines, and hardly waits for one that has just failed.
func (im *Images) LastKnown(ctx context.Context, name string) (Resolved, error) {
	return im.resolve(ctx, name, shortPatience)
}

func (im *Images) resolve(ctx context.Context, name string, patience time.Duration) (Resolved, error) {
	im.RecordChanges(ctx)
	m := im.decide(parseImageRef(name))
	if len(m.images) == 0 {
		return Resolved{}, noSuchImage(name)
	}
	r := Resolved{IDs: m.ids(), Digest: m.digest}
	switch {
	case !m.named:
		r.Local = r.Digest == "" // an ID
	case m.record.isLocal():
		r.Local = m.digest == m.record.Digest // a new digest is the trace of a push
		// A push that an engine knows of was one of another tag, or else the record would show it.
		r.MayBePushed = r.Local && m.record.MayBePushed && im.manifestInRegistry(ctx, m, patience) == ""
	case r.Digest == "":
		r.Digest = im.manifestInRegistry(ctx, m, patience)
		if r.Digest != "" || m.record.Pulled {
			break
		}
		// A build has no record if it was made on the engine's own socket, or if its manager has failed at its end.
		holders := holdersBy(im.cluster.TrustedEngines(), m.underName)
		built := len(holders) > 0 && isBuild(ctx, holders[0], patience)
		r.Local = built || slices.ContainsFunc(holders, wouldShowDigest)
		r.MayBePushed = built && m.ref.mayBePushed(holders[0].image)
	}
	return r, nil
}

// wouldShowDigest reports whether an engine lists a digest for its image if, and only if, that is from a registry.
// containerd's store lists one for each image.
func wouldShowDigest(h imageHolder) bool { return !h.image.IDIsManifest }

// manifestInRegistry returns the image's ID in containerd's store if it is known to be a digest in
// the name's repository, else "".
func (im *Images) manifestInRegistry(ctx context.Context, m *Meaning, patience time.Duration) string {
	for _, h := range holdersBy(im.cluster.TrustedEngines(), m.on) {
		asking, cancel := context.WithTimeout(ctx, patience)
		known := h.image.IDIsManifest && (m.record.Pulled || h.Answers() && im.origins.inRegistry(asking, m.ref, h))
		cancel()
		if known {
			return h.image.ID
		}
	}
	return ""
}
