package images

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/fanout"
)

const (
	// keepOn is the number of engines on which Keep and a prune protect an image. The others can get a copy.
	keepOn      = 3
	keepTimeout = 10 * time.Second
)

// Keep makes an image outlast a build under its name. In containerd's store, BuildKit deletes the image that had the
// name, even if containers use it. A kept image remains without a name, as in the classic store, and is removed or
// pruned like any other.
func (im *Images) Keep(ctx context.Context, ids []string) error {
	holders := holdersOfID(im.cluster.Answering(), ids...)
	if len(holders) == 0 {
		return errors.New("no node that has the image answers")
	}
	holders = im.trustedFirst(slices.DeleteFunc(holders, outlastsBuilds))
	holders = holders[:min(len(holders), keepOn)]
	engines := enginesOf(holders)
	keep := func(ctx context.Context, e *engine.Engine) (struct{}, error) {
		return struct{}{}, loadAgain(ctx, holders[slices.Index(engines, e)])
	}
	kept, failed := fanout.Split(fanout.Ask(ctx, engines, keepTimeout, keep))
	if len(kept) == 0 && len(failed) > 0 {
		return fanout.PartialError(failed, nil, "")
	}
	return nil
}

func outlastsBuilds(h imageHolder) bool { return !h.image.IDIsManifest || !hasTag(h) }

// keepBuildsOfServices is [Images.Keep] for all images that services need on one engine. The engine ends the
// protection of an image when that is tagged or loaded again, or loses one of its tags.
func (im *Images) keepBuildsOfServices(ctx context.Context, e *engine.Engine) error {
	holders := holdersOfID([]*engine.Engine{e}, im.buildsOfServices(ctx)...)
	holders = slices.DeleteFunc(holders, outlastsBuilds)
	if len(holders) == 0 {
		return nil
	}
	type entry struct{ ID string }
	var kept []entry
	dangling := url.Values{"filters": {`{"dangling":{"true":true}}`}}
	list := engine.Request{Method: http.MethodGet, Path: "/images/json", Query: dangling}
	if err := e.Call(ctx, list, nil, &kept); err != nil {
		return err
	}
	var failed []error
	for _, h := range holders {
		if !slices.Contains(kept, entry{h.image.ID}) {
			failed = append(failed, loadAgain(ctx, h))
		}
	}
	return errors.Join(failed...)
}

// loadAgain gives an image a second entry in containerd's store, without a name. The store has all blobs, so the
// archive needs none.
func loadAgain(ctx context.Context, h imageHolder) error {
	var image struct{ Descriptor *ocispec.Descriptor }
	// Unversioned, because the API version that skep uses by default lacks this field.
	inspect := engine.Request{Method: http.MethodGet, Path: "/images/" + h.image.ID + "/json", Unversioned: true}
	if err := h.Call(ctx, inspect, nil, &image); err != nil || image.Descriptor == nil {
		return err
	}
	_, err := loadSaved(ctx, h.Engine, func() (io.ReadCloser, error) { return archiveWithoutBlobs(*image.Descriptor) })
	return err
}

func archiveWithoutBlobs(d ocispec.Descriptor) (io.ReadCloser, error) {
	d.Annotations = nil // they may have a name
	index := ocispec.Index{Versioned: specs.Versioned{SchemaVersion: 2}, Manifests: []ocispec.Descriptor{d}}
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for name, content := range map[string]any{
		ocispec.ImageLayoutFile: ocispec.ImageLayout{Version: ocispec.ImageLayoutVersion},
		ocispec.ImageIndexFile:  index,
	} {
		text, err := json.Marshal(content)
		if err != nil {
			return nil, err
		}
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(text))}); err != nil {
			return nil, err
		}
		if _, err := w.Write(text); err != nil {
			return nil, err
		}
	}
	return io.NopCloser(&archive), w.Close()
}
