package images

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"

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
	containers, silent := im.cluster.ConfirmUse(ctx, im.cluster.Engines())
	if err := im.cluster.ConfirmSwarm(ctx); err != nil {
		return nil, fmt.Errorf("all images were kept, because %w", err)
	}
	outdated, needed := im.outdatedNames(), im.neededImages(ctx, containers, silent, danglingOnly)
	answer, err := prune.Send(ctx, im.cluster, prune.Request{
		Path: "/images/prune", Query: query, Filters: filters, Version: v,
		Instead: func(ctx context.Context, e *engine.Engine) (*rawjson.Object, error) {
			if len(needed[e]) == 0 && len(silent) == 0 {
				return nil, nil
			}
			return im.pruneAround(ctx, e, needed[e], silent, filters.Without("node"))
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

// pruneAround prunes an engine. It keeps the images with the needed IDs, and those that a silent engine may use.
func (im *Images) pruneAround(
	ctx context.Context, e *engine.Engine, needed []string, silent []*engine.Engine, filters apifilter.Args,
) (*rawjson.Object, error) {
	var doubt error
	keeps := func(_ context.Context, img *engine.Image) (bool, error) {
		if slices.Contains(needed, img.ID) {
			return true, nil
		}
		for _, other := range silent {
			if other == e || im.hasCopy(other, img.ID) {
				doubt = prune.KeptFor(other, "image "+cmp.Or(shortTag(img.RepoTags), img.ID))
				return true, nil
			}
		}
		return false, nil
	}
	answer, err := Pruner{Keeps: keeps, Logger: im.cluster.Config.Logger}.Prune(ctx, e, filters)
	return answer, cmp.Or(err, doubt)
}
