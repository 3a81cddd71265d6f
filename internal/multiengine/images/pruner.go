package images

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
)

// Pruner prunes the images of one engine, for all sockets. An engine's prune cannot leave out images, so it removes
// them one by one. It reads no inventory.
type Pruner struct {
	// Keeps reports whether an image must stay. An error ends the prune.
	Keeps  func(context.Context, *engine.Image) (bool, error)
	Logger *slog.Logger
}

// deleteItem is an element of an engine's response to the removal of an image.
type deleteItem struct {
	Untagged, Deleted string `json:",omitzero"`
}

// Prune returns the response for the client.
func (p Pruner) Prune(ctx context.Context, e *engine.Engine, filters apifilter.Args) (*rawjson.Object, error) {
	all, unused, err := prunable(ctx, e, filters)
	if err != nil {
		return nil, err
	}
	// An engine also removes the parents of an image, unless they have a name.
	parents, children := parentIDs(all), map[string]bool{}
	for _, img := range all.All {
		i := slices.IndexFunc(unused, func(u *mergedImage) bool { return u.ID == img.ID })
		if i < 0 && !parents[img.ID] {
			continue
		}
		kept, err := p.Keeps(ctx, img)
		if err != nil {
			return nil, fmt.Errorf("all images were kept, because %w", err)
		}
		if kept {
			addDescendants(all, img.ID, children)
		}
		if kept && i >= 0 {
			unused = slices.Delete(unused, i, i+1)
		}
	}
	var deleted []deleteItem
	var reclaimed int64
	if len(unused) > 0 {
		before, errBefore := layersSize(ctx, e)
		for _, img := range unused {
			deleted = append(deleted, p.removeUnused(ctx, e, img, children[img.ID])...)
		}
		after, errAfter := layersSize(ctx, e)
		if err := errors.Join(errBefore, errAfter); err != nil {
			p.Logger.Warn("measuring images failed; the prune reports too little reclaimed space",
				"node", e.Name(), "err", err)
		} else {
			reclaimed = max(0, before-after)
		}
	}
	answer := new(rawjson.Object)
	rawjson.Must(answer.Set("ImagesDeleted", deleted))
	rawjson.Must(answer.Set("SpaceReclaimed", reclaimed))
	return answer, ctx.Err()
}

// prunable returns the images of an engine, and those that its prune would remove, newest first.
func prunable(
	ctx context.Context, e *engine.Engine, filters apifilter.Args,
) (all engine.ImageSet, unused []*mergedImage, err error) {
	danglingOnly, err := filters.GetBool("dangling", true)
	if err := cmp.Or(err, filters.Validate("dangling", "label", "label!", "until")); err != nil {
		return all, nil, err
	}
	match, err := newImageMatch(ListOptions{Filters: filters.Without("dangling")})
	if err != nil {
		return all, nil, err
	}
	type container struct{ ImageID string }
	var containers []container
	var entries []json.RawMessage
	list := func(path string, into any) error {
		return e.Call(ctx, engine.Request{Method: http.MethodGet, Path: path, Query: url.Values{"all": {"1"}}}, nil, into)
	}
	if err := cmp.Or(list("/images/json", &entries), list("/containers/json", &containers)); err != nil {
		return all, nil, err
	}
	all, err = engine.DecodeImages(entries, e.Identity().ContainerdStore)
	unused = slices.DeleteFunc(mergeByID([]engine.ImageSet{all}), func(img *mergedImage) bool {
		_, _, matches := match.matches(img)
		return !matches || slices.Contains(containers, container{img.ID}) || danglingOnly && !isDangling(img)
	})
	return all, unused, err
}

// isDangling reports whether an engine prunes an image without --all. Only in containerd's store is a digest a name.
func isDangling(img *mergedImage) bool {
	return img.leaf && len(img.tags) == 0 && (len(img.digests) == 0 || !img.IDIsManifest)
}

// removeUnused removes an image with all its names. The engine refuses if a container has begun to use it.
func (p Pruner) removeUnused(
	ctx context.Context, e *engine.Engine, img *mergedImage, keepParents bool,
) (deleted []deleteItem) {
	query := url.Values{}
	if keepParents {
		query.Set("noprune", "1")
	}
	for _, ref := range slices.Concat(img.tags, img.digests, []string{img.ID}) {
		var items []deleteItem
		err := e.Call(ctx, engine.Request{Method: http.MethodDelete, Path: "/images/" + ref, Query: query}, nil, &items)
		if err != nil && !errdefs.IsConflict(err) && !errdefs.IsNotFound(err) && ctx.Err() == nil {
			p.Logger.Warn("pruning an image failed", "node", e.Name(), "image", ref, "err", err)
		}
		deleted = append(deleted, items...)
	}
	return deleted
}

// layersSize returns the bytes that an engine's images take.
func layersSize(ctx context.Context, e *engine.Engine) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, removeImageTimeout)
	defer cancel()
	var usage struct{ LayersSize int64 }
	request := engine.Request{Method: http.MethodGet, Path: "/system/df", Query: url.Values{"type": {"image"}}}
	err := e.Call(ctx, request, nil, &usage)
	return usage.LayersSize, err
}
