package images

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/state"
)

// maxLocalImages bounds the images in localImages. Few different images are used to create
// containers at the same time.
const maxLocalImages = 64

// localImages caches which engines have an image that may be in no registry, so that
// consecutive creates don't search again. The zero value is ready to use.
type localImages struct {
	mu      sync.Mutex
	changes uint64                      // value of state.Cluster.Changes when byRef was filled; guarded by mu
	byRef   map[string][]*engine.Engine // guarded by mu
}

func (h *localImages) get(image string, at uint64) (by []*engine.Engine, known bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.changes != at {
		return nil, false
	}
	by, known = h.byRef[image]
	return by, known
}

func (h *localImages) put(image string, at uint64, by []*engine.Engine) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.changes != at || h.byRef == nil || len(h.byRef) >= maxLocalImages {
		h.changes, h.byRef = at, map[string][]*engine.Engine{}
	}
	h.byRef[image] = by
}

// LocalOnly returns the engines that have an image which may be in no registry, so that
// its containers must run there. It returns nil if the image does not restrict the choice of
// engine. An image counts as local if it was requested by ID, or if the engines that have it
// did not pull or push it under its name. It is an error if those engines do not answer:
// pulling the image instead could yield a different one. In a swarm, only accepted images count.
func (im *Images) LocalOnly(ctx context.Context, image string) ([]*engine.Engine, error) {
	at := im.cluster.Changes()
	if by, known := im.local.get(image, at); known {
		return by, nil
	}
	by, err := im.findLocalOnly(ctx, parseImageRef(image))
	if err == nil {
		im.local.put(image, at, by)
	}
	return by, err
}

func (im *Images) findLocalOnly(ctx context.Context, ref imageRef) ([]*engine.Engine, error) {
	var accepted []acceptedImage
	if im.cluster.InSwarm() {
		accepted = im.accepted(ref)
		if len(accepted) == 0 || strings.Contains(ref.familiar, "@") { // a digest can be pulled anywhere
			return nil, nil
		}
	}
	onManager := len(holdersBy(im.cluster.TrustedEngines(), ref.find)) > 0
	choosable := 0
	var silent *engine.Engine // has the image, but no registry digest that identifies it
	for _, e := range im.cluster.Engines() {
		s := e.State()
		if s == engine.Pending || s == engine.Disconnected {
			continue
		}
		choosable++
		img := ref.find(e.Images())
		if img == nil || im.cluster.InSwarm() && !containsID(accepted, img.ID) {
			continue
		}
		// One engine that knows a registry digest for the image is enough, but a worker does not
		// overrule a manager.
		manifest := idIsManifest(img)
		if !manifest && len(ref.registryDigests(img)) > 0 && (!onManager || im.cluster.Trusted(e)) {
			return nil, nil
		}
		if !manifest && !e.Answers() {
			silent = e
		}
	}
	holders := im.holders(ref)
	if im.cluster.InSwarm() {
		holders = im.acceptedHolders(ref, accepted)
	}
	unnamed := slices.ContainsFunc(holders, func(h imageHolder) bool { return ref.find(h.Images()) == nil })
	switch {
	case len(holders) == choosable && !unnamed:
		return nil, nil
	case len(holders) > 0:
		if im.origins.inRegistry(ctx, ref, holders[0]) {
			return nil, nil
		}
		return enginesOf(holders), nil
	case silent != nil:
		return nil, state.Unreachable(silent,
			"image "+ref.given+" is only on node "+silent.Name()+", which does not answer; pull it if it is in a registry")
	default:
		return nil, nil
	}
}
