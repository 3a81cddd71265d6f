package images

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/prune"
)

// PruneImages removes the images that no container uses, on all engines. It keeps those of [Images.neededImages].
func (im *Images) PruneImages(ctx context.Context, query url.Values, v apiversion.Version) ([]byte, error) {
	filters, err := apifilter.Parse(query.Get("filters"))
	if err != nil {
		return nil, err
	}
	danglingOnly, err := filters.GetBool("dangling", true)
	if err != nil {
		return nil, err
	}
	outdated, needed := im.outdatedNames(), im.neededImages(ctx, danglingOnly)
	answer, err := prune.Send(ctx, im.cluster, prune.Request{
		Path: "/images/prune", Query: query, Filters: filters, Version: v,
		Instead: func(ctx context.Context, e *engine.Engine) (*rawjson.Object, error) {
			if len(needed[e]) == 0 {
				return nil, nil
			}
			return im.pruneAround(ctx, e, needed[e], filters, danglingOnly)
		},
	})
	if err := errors.Join(err, im.removeOutdatedNames(ctx, outdated)); err != nil {
		return nil, err
	}
	// Several engines may have removed the same image.
	o, err := rawjson.ParseObject(answer)
	if err != nil {
		return nil, err
	}
	if deleted, ok := o.Get("ImagesDeleted"); ok && string(deleted) != "null" {
		once, err := joinUnique([][]byte{deleted})
		if err != nil {
			return nil, err
		}
		o.SetRaw("ImagesDeleted", once)
	}
	return o.Bytes(), nil
}

// deleteItem is an element of an engine's response to the removal of an image.
type deleteItem struct {
	Untagged, Deleted string `json:",omitzero"`
}

// pruneAround prunes an engine, and keeps the images with these IDs. An engine's prune cannot leave out images, so it
// removes the others one by one.
func (im *Images) pruneAround(
	ctx context.Context, e *engine.Engine, keep []string, filters apifilter.Args, danglingOnly bool,
) (*rawjson.Object, error) {
	unused, err := im.prunable(ctx, e, filters, danglingOnly)
	if err != nil {
		return nil, err
	}
	unused = slices.DeleteFunc(unused, func(img *mergedImage) bool { return slices.Contains(keep, img.ID) })
	// An engine also removes the parents of an image, unless they have a name.
	children := map[string]bool{}
	for _, id := range keep {
		addDescendants(e.Images(), id, children)
	}
	var deleted []deleteItem
	var reclaimed int64
	if len(unused) > 0 {
		before, errBefore := layersSize(ctx, e)
		for _, img := range unused {
			deleted = append(deleted, im.removeUnused(ctx, e, img, children[img.ID])...)
		}
		after, errAfter := layersSize(ctx, e)
		if err := errors.Join(errBefore, errAfter); err != nil {
			im.cluster.Config.Logger.Warn("measuring images failed; the prune reports too little reclaimed space",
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

// prunable returns the images that an engine's prune would remove, newest first.
func (im *Images) prunable(
	ctx context.Context, e *engine.Engine, filters apifilter.Args, danglingOnly bool,
) ([]*mergedImage, error) {
	if err := filters.Validate("dangling", "label", "label!", "node", "until"); err != nil {
		return nil, err
	}
	match, err := im.newImageMatch(ListOptions{Filters: filters.Without("dangling")})
	if err != nil {
		return nil, err
	}
	if err := e.RefreshAll(ctx); err != nil {
		return nil, err
	}
	used := usedImages(e)
	return slices.DeleteFunc(mergeByID([]engine.ImageSet{e.Images()}), func(img *mergedImage) bool {
		_, _, matches := match.matches(img)
		return !matches || used[img.ID] || danglingOnly && !isDangling(img)
	}), nil
}

// isDangling reports whether an engine prunes an image without --all. Only in containerd's store is a digest a name.
func isDangling(img *mergedImage) bool {
	return img.leaf && len(img.tags) == 0 && (len(img.digests) == 0 || !img.IDIsManifest)
}

// removeUnused removes an image with all its names. The engine refuses if a container has begun to use it.
func (im *Images) removeUnused(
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
			im.cluster.Config.Logger.Warn("pruning an image failed", "node", e.Name(), "image", ref, "err", err)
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
