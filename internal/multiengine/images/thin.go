package images

import (
	"context"
	"net/http"
	"slices"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/fanout"
)

// OmitLayersParam asks a node's /images/get to leave out this many of the lowest layers.
const OmitLayersParam = "skep-omit-layers"

// sendMissing calls send with a source that omits the layers that all targets have, and with the whole image if that
// fails. send must refresh the targets' images: containerd's store loads an image even if it lacks a layer's blob.
func (im *Images) sendMissing(ctx context.Context, from source, to []*engine.Engine, send func(source) error) error {
	if !im.cluster.InSwarm() { // plain engines save only whole images
		return send(from)
	}
	var shared []int
	for _, reply := range fanout.Ask(ctx, to, fanout.AnswerTimeout, from.sharedLayers) {
		shared = append(shared, reply.Value)
	}
	thin := source{from.Engine, from.image, slices.Min(shared)}
	err := send(thin)
	isIncomplete := func(e *engine.Engine) bool {
		img := e.Images().ByID(from.image.ID)
		return img != nil && img.Incomplete
	}
	if thin.omitted == 0 || err == nil && !slices.ContainsFunc(to, isIncomplete) {
		return err
	}
	im.cluster.Config.Logger.Info("copying only the missing layers failed; sending all", "image", from.image.ID, "err", err)
	return send(from)
}

// sharedLayers returns how many of the image's lowest layers an engine has, as far as it answers in time.
func (s source) sharedLayers(ctx context.Context, to *engine.Engine) (n int, _ error) {
	if to.Identity().ContainerdStore && !s.Identity().ContainerdStore {
		return 0, nil // it needs all layers to make a manifest
	}
	wanted := layersOf(ctx, s.Engine, s.image.ID)
	for _, img := range to.Images().All {
		has := layersOf(ctx, to, img.ID)
		for n < min(len(has), len(wanted)) && slices.Equal(has[:n+1], wanted[:n+1]) {
			n++
		}
	}
	return n, nil
}

func layersOf(ctx context.Context, e *engine.Engine, id string) []string {
	var image struct{ RootFS struct{ Layers []string } }
	_ = e.Call(ctx, engine.Request{Method: http.MethodGet, Path: "/images/" + id + "/json"}, nil, &image) // then none is shared
	return image.RootFS.Layers
}
