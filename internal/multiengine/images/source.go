package images

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/imagearchive"
	"github.com/skep/skep/internal/multiengine/fanout"
	"github.com/skep/skep/internal/multiengine/state"
)

const (
	// An archive may have twice the size of its image plus archiveOverhead, which is for the tar
	// headers of millions of files. Without a known size, it may have maxArchive.
	archiveOverhead = 2 << 30
	maxArchive      = 64 << 30
	// maxSources is how many engines are tried for one copy.
	maxSources = 3
)

// source is an engine from which an image can be copied.
type source struct {
	*engine.Engine
	image   acceptedImage
	omitted int // how many of the lowest layers need not be sent
}

// sourcesOf returns the engines from which to copy the first of some images that runs on a platform, the
// best first. There is at least one if the error is nil.
func (im *Images) sourcesOf(
	ctx context.Context, m *Meaning, images []acceptedImage, platform ocispec.Platform,
) ([]source, error) {
	var unsuitable error
	for _, image := range images {
		holders := im.trustedFirst(holdersOfID(im.cluster.Answering(), image.ID))
		if len(holders) > 0 && !slices.ContainsFunc(holders, canExport) {
			unsuitable = incompleteError(holders[0].Engine, m.ref.given)
		}
		holders = slices.DeleteFunc(holders, func(h imageHolder) bool { return !canExport(h) })
		isExported := func(h imageHolder) bool { return im.exports.has(exportKeyOf(h.Engine, image.ID, platform)) }
		holders = preferring(holders, isExported)
		var found []source
		for _, h := range holders[:min(len(holders), maxSources)] {
			// Without a swarm, an image that is emulated on one engine may be on others like it.
			alike := !im.cluster.InSwarm() && len(images) == 1 && samePlatform(platformOf(h.Engine, ""), platform)
			if err := checkPlatform(ctx, h, platform); err != nil && !alike {
				unsuitable = &sourceError{h.Name(), err}
				continue
			}
			found = append(found, source{Engine: h.Engine, image: image})
		}
		if len(found) > 0 {
			return found, nil
		}
	}
	if unsuitable != nil {
		return nil, unsuitable
	}
	return nil, im.noSource(ctx, m)
}

func exportKeyOf(from *engine.Engine, imageID string, p ocispec.Platform) exportKey {
	return exportKey{from: from.Address(), imageID: imageID, platform: platformKey(p)}
}

func platformKey(p ocispec.Platform) string { return p.OS + "/" + p.Architecture + "/" + p.Variant }

func canExport(h imageHolder) bool { return !h.image.Incomplete }

// incompleteError explains why an engine does not provide an image that it runs.
func incompleteError(e *engine.Engine, image string) error {
	return &needsUserError{fmt.Sprintf("node %s cannot export image %s: containerd's store lacks layers that a pull "+
		"has skipped, because they came from docker load or import; get the image from its registry with docker pull",
		e.Name(), image)}
}

// noSource returns the reason why no engine can provide an image.
func (im *Images) noSource(ctx context.Context, m *Meaning) error {
	ref := m.ref
	if m.named {
		gone := state.Errorf(errdefs.ErrNotFound, "no node has image %s with the ID %s any more", ref.given, m.images[0].ID)
		return cmp.Or(im.unreachable(m), gone)
	}
	holders := im.holders(ref)
	if len(holders) == 0 {
		return noSuchImage(ref.given)
	}
	h := holders[0]
	text := fmt.Sprintf("image %s is not copied from worker %s, because no manager has accepted that image; ", ref.given, h.Name())
	pulled := im.wasPulled(ctx, ref, h)
	if strings.Contains(ref.familiar, "@") {
		return state.Errorf(errdefs.ErrFailedPrecondition, "%srun docker pull %s on a manager; without the registry, "+
			"give the image a name with docker tag %s NAME, and use that", text, ref.given, h.image.ID)
	}
	if pulled {
		return state.Errorf(errdefs.ErrFailedPrecondition,
			"%srun docker pull %s on a manager, or skep image copy %[2]s", text, ref.given)
	}
	return &needsUserError{text + "to accept it, run: skep image copy " + ref.given}
}

// wasPulled reports whether an engine's image is known to be in the repository of a name.
func (im *Images) wasPulled(ctx context.Context, ref imageRef, h imageHolder) bool {
	return askOrigin(ctx, ref, h) == fromRegistry || im.hasPulledTag(ref, h.image.ID)
}

// needsUserError is returned for an image that is only on workers and in no registry, or is incomplete.
type needsUserError struct{ text string }

func (e *needsUserError) Error() string { return e.text }
func (e *needsUserError) Unwrap() error { return errdefs.ErrFailedPrecondition }

// NeedsUser reports whether a copy has failed for a reason that a client's own pull would hide.
func NeedsUser(err error) bool {
	_, ok := errors.AsType[*needsUserError](err)
	return ok
}

// platformOf returns the platform that a client has asked for, or else that of an engine.
func platformOf(e *engine.Engine, asked string) ocispec.Platform {
	id := e.Identity()
	switch {
	case strings.Contains(asked, "/"), id == nil:
		return imagearchive.ParsePlatform(asked)
	case asked == "", asked == id.OSType:
		asked = id.Architecture
	}
	return imagearchive.ParsePlatform(id.OSType + "/" + asked)
}

func samePlatform(a, b ocispec.Platform) bool {
	return a.OS == b.OS && a.Architecture == b.Architecture
}

// SamePlatform reports whether two engines run the same images. They may spell an architecture differently.
func SamePlatform(a, b *engine.Engine) bool {
	return samePlatform(platformOf(a, ""), platformOf(b, ""))
}

// isOtherPlatform reports whether a copy has failed because the image is for another platform.
func isOtherPlatform(err error) bool {
	refused, ok := errors.AsType[*sourceError](err)
	if ok {
		_, ok = errors.AsType[*imagearchive.PlatformError](refused.err)
	}
	return ok
}

// checkPlatform returns an error if an engine reports that its image does not run on a platform.
// This only saves a transfer: the archive is checked, too.
func checkPlatform(ctx context.Context, h imageHolder, platform ocispec.Platform) error {
	ctx, cancel := context.WithTimeout(ctx, fanout.AnswerTimeout)
	defer cancel()
	var image struct {
		ocispec.Platform
		GraphDriver struct{ Data map[string]string }
	}
	err := h.Call(ctx, engine.Request{Method: http.MethodGet, Path: "/images/" + h.image.ID + "/json"}, nil, &image)
	// In containerd's store, which has no data of a graph driver, an image may have further platforms.
	if err != nil || len(image.GraphDriver.Data) == 0 || imagearchive.Runs(image.Platform, platform) {
		return nil
	}
	return &imagearchive.PlatformError{Have: image.Platform, Want: platform}
}

// save returns an archive of the source's image, with this tag or without any. In a swarm, the
// archive is verified while it is read. Closing it unblocks a pending Read.
func (im *Images) save(ctx context.Context, from source, tag string, platform ocispec.Platform) (io.ReadCloser, error) {
	if !im.cluster.InSwarm() {
		return saveUnchecked(ctx, from.Engine, cmp.Or(tag, from.image.ID), 0)
	}
	saved, err := saveUnchecked(ctx, from.Engine, from.image.ID, from.omitted)
	if err != nil {
		return nil, err
	}
	want := imagearchive.Want{Digest: digest.Digest(from.image.ID), Platform: platform, Tag: tag, MaxSize: maxArchive}
	want.Omitted = from.omitted
	if from.image.Size > 0 {
		want.MaxSize = 2*from.image.Size + archiveOverhead
	}
	checked, out := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		err := imagearchive.Copy(out, saved, want)
		if err != nil {
			err = &sourceError{from.Name(), err}
		}
		out.CloseWithError(err)
	}()
	return &archive{checked, func() {
		checked.Close()
		saved.Close()
		<-done
	}}, nil
}

// saveShared is like save without a tag, but all its callers share one save. It is only for a swarm: an archive
// that is not verified may be broken, and must not be kept.
func (im *Images) saveShared(ctx context.Context, from source, platform ocispec.Platform) (io.ReadCloser, error) {
	size := from.image.Size
	if listed := from.Images().ByID(from.image.ID); size == 0 && listed != nil {
		size = listed.Size
	}
	save := func(ctx context.Context) (io.ReadCloser, error) { return im.save(ctx, from, "", platform) }
	key := exportKeyOf(from.Engine, from.image.ID, platform)
	key.omitted = from.omitted
	return im.exports.open(ctx, key, size, save)
}

// saveUnchecked returns an engine's archive of the image with this name or ID. It may lack the omitted layers.
func saveUnchecked(ctx context.Context, from *engine.Engine, name string, omitted int) (io.ReadCloser, error) {
	query := url.Values{"names": {name}, OmitLayersParam: {fmt.Sprint(omitted)}}
	ctx, stop := engineContext(ctx, from)
	resp, err := from.Do(ctx, engine.Request{Method: http.MethodGet, Path: "/images/get", Query: query}) //nolint:bodyclose // the caller does
	if err == nil && resp.StatusCode >= 400 {
		err = engine.ReadError(resp)
	}
	if err != nil {
		stop()
		return nil, err
	}
	return &archive{resp.Body, func() {
		stop()
		resp.Body.Close()
	}}, nil
}

// archive is the body of a response, with the function that releases it.
type archive struct {
	io.Reader
	close func()
}

func (a *archive) Close() error {
	a.close()
	return nil
}

// sourceError is returned if the archive of a source has failed the check.
type sourceError struct {
	node string
	err  error
}

func (e *sourceError) Error() string {
	return "the copy from node " + e.node + " was refused: " + e.err.Error()
}
func (e *sourceError) Unwrap() error { return errdefs.ErrFailedPrecondition }
