package images

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/state"
)

// Unpublished says what a backup must do about an image.
type Unpublished struct {
	// IsInRegistry is set if empty machines can pull the image. The other fields are zero then.
	IsInRegistry bool
	// ID is that of the image, if a manager has accepted one. CanSave is set if an engine can export it now.
	ID      string
	CanSave bool
	// Worker is a node with an image of that name which no manager has accepted, or empty.
	Worker string
}

// FindUnpublished resolves a reference for a backup. It also returns all IDs of an image that must be saved.
//
// An image that only workers have is never saved, because a restore would bring it to other nodes. It counts as in a
// registry only if each of these workers has pulled it.
func (im *Images) FindUnpublished(ctx context.Context, name string) (Unpublished, []string) {
	now := im.Resolve(ctx, name)
	ref := parseImageRef(name)
	ids := now.IDs
	switch {
	case strings.Contains(name, "@"):
		ids = im.buildsOf(ctx, ref)
	case now.Digest != "":
		ids = nil
	case len(ids) == 0:
		holders := im.holders(ref)
		for _, h := range holders {
			if !im.wasPulled(ctx, ref, h) {
				return Unpublished{Worker: h.Name()}, nil
			}
		}
		return Unpublished{IsInRegistry: len(holders) > 0}, nil
	}
	if len(ids) == 0 {
		return Unpublished{IsInRegistry: true}, nil
	}
	return Unpublished{ID: ids[0], CanSave: im.CanSave(Pin{Name: name, IDs: ids})}, ids
}

// holdersOfPin returns the answering engines that can export a pinned image, trusted ones first.
func (im *Images) holdersOfPin(p Pin) []imageHolder {
	holders := holdersOfID(im.cluster.Answering(), im.Pinned(p).ids()...)
	return im.trustedFirst(slices.DeleteFunc(holders, func(h imageHolder) bool { return !canExport(h) }))
}

// CanSave reports whether an answering engine can export a pinned image.
func (im *Images) CanSave(p Pin) bool { return len(im.holdersOfPin(p)) > 0 }

// Save writes a verified archive of a pinned image, without names. After an error, w has no image.
func (im *Images) Save(ctx context.Context, p Pin, w io.Writer) error {
	holders := im.holdersOfPin(p)
	if len(holders) == 0 {
		return im.noSource(ctx, im.Pinned(p))
	}
	h := holders[0]
	var platform ocispec.Platform // the image may have been built for other nodes
	inspect := engine.Request{Method: http.MethodGet, Path: "/images/" + h.image.ID + "/json"}
	if h.Call(ctx, inspect, nil, &platform) != nil || platform.Architecture == "" {
		platform = platformOf(h.Engine, "")
	}
	saved, err := im.save(ctx, source{Engine: h.Engine, image: acceptedImage{ID: h.image.ID}}, "", platform)
	if err != nil {
		return err
	}
	defer saved.Close()
	_, err = io.Copy(w, saved)
	return err
}

// Restore puts a pinned image on two engines, if two can take it. If none has it, write must provide the archive of
// Save. It returns the pin's IDs, followed by those in other image stores. With givesName, the image gets the pin's
// name if that is free.
func (im *Images) Restore(ctx context.Context, p Pin, givesName bool, write func(io.Writer) error) ([]string, error) {
	im.reread(ctx, im.cluster.Answering())
	p.IDs = im.Pinned(p).ids()
	managers := slices.DeleteFunc(im.cluster.Writable(), func(e *engine.Engine) bool { return !im.cluster.Trusted(e) })
	targets := slices.Concat(managers, im.cluster.Writable())
	for i, e := range targets {
		var id string
		var err error
		switch len(im.holdersOfPin(p)) {
		case 0:
			id, err = im.loadWritten(ctx, e, write)
		case 1:
			id, _ = im.CopyTo(ctx, e, im.Pinned(p), "") // the next engine may have the right platform
		}
		if err != nil {
			return nil, err
		}
		if i < len(managers) && id != "" && !slices.Contains(p.IDs, id) {
			p.IDs = append(p.IDs, id)
		}
	}
	holders := im.holdersOfPin(p)
	if len(holders) == 0 {
		return nil, state.NoHealthyNode()
	}
	m := im.Meaning(p.Name)
	isFreeTag := len(m.images) == 0 && !m.ref.isID() && len(holdersBy(im.cluster.Engines(), m.ref.byName)) == 0
	if givesName && isFreeTag {
		if err := im.TagImage(ctx, holders[0].image.ID, url.Values{"repo": {m.ref.familiar}}, im.cluster.APIVersion()); err != nil {
			return nil, err
		}
	}
	return p.IDs, im.Keep(ctx, p.IDs)
}

// loadWritten loads the archive that write provides, and returns the ID of its image on the engine.
func (im *Images) loadWritten(ctx context.Context, to *engine.Engine, write func(io.Writer) error) (string, error) {
	ctx, stop := engineContext(ctx, to)
	defer stop()
	defer im.cluster.RefreshImages(ctx, to)
	r, w := io.Pipe()
	failed := make(chan error, 2) // the first error is the cause of the second
	go func() {
		err := write(w)
		failed <- err
		w.CloseWithError(err)
	}()
	id, err := loadSaved(ctx, to, func() (io.ReadCloser, error) { return io.NopCloser(r), nil })
	failed <- err
	_ = r.Close() // always nil
	// Receive both results even after a failure, so that write has returned.
	first := <-failed
	second := <-failed
	return id, cmp.Or(first, second)
}
