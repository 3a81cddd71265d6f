package images

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/fanout"
	"github.com/skep/skep/internal/multiengine/state"
)

// outdatedName is a name that some engines have on an image that it does not mean any more.
type outdatedName struct {
	meaning *Meaning
	holders []imageHolder
}

// outdatedNames returns the outdated names of the answering engines. With RunHere there are none, because each
// machine's images belong to its own users.
func (im *Images) outdatedNames() (all []outdatedName) {
	if im.cluster.Config.RunHere {
		return nil
	}
	engines := im.cluster.Writable()
	for name := range namesOfSeveralImages(im.cluster.Answering()) {
		m := im.Meaning(name)
		holders := slices.DeleteFunc(holdersBy(engines, m.ref.byName), func(h imageHolder) bool { return m.is(h.image) })
		if m.named && m.doubt == nil && len(holders) > 0 {
			all = append(all, outdatedName{m, holders})
		}
	}
	return all
}

// namesOfSeveralImages returns the names under which engines have different IDs.
func namesOfSeveralImages(engines []*engine.Engine) map[string]bool {
	ids, several := map[string]string{}, map[string]bool{}
	for _, e := range engines {
		for _, img := range e.Images().All {
			for _, name := range img.RepoTags {
				if id, known := ids[name]; known && id != img.ID {
					several[name] = true
				}
				ids[name] = img.ID
			}
		}
	}
	return several
}

// removeOutdatedNames is called after images were removed, with the outdated names from before. It removes those
// that have lost their image. Otherwise they would mean an older image again.
func (im *Images) removeOutdatedNames(ctx context.Context, before []outdatedName) error {
	var failed []error
	for _, n := range before {
		now := im.Meaning(n.meaning.ref.given)
		isSame := now.named && containsID(n.meaning.images, now.images[0].ID)
		if !isSame && !now.stored { // a user may have given the name meanwhile
			failed = append(failed, im.removeOutdatedName(ctx, n))
		}
	}
	return errors.Join(failed...)
}

func (im *Images) removeOutdatedName(ctx context.Context, n outdatedName) error {
	ref := n.meaning.ref
	unchanged := slices.DeleteFunc(n.holders, func(h imageHolder) bool {
		now := ref.byName(h.Images())
		return now == nil || now.ID != h.image.ID
	})
	if err := im.renameNeeded(ctx, unchanged); err != nil {
		return fmt.Errorf("image %s is removed, but an older one still has that name: %w", ref.given, err)
	}
	// Without force, an engine keeps the name while a container uses the image.
	request := engine.Request{Method: http.MethodDelete, Path: "/images/" + ref.given, Query: url.Values{"force": {"1"}}}
	untag := func(ctx context.Context, e *engine.Engine) (struct{}, error) {
		defer im.cluster.RefreshImages(ctx, e)
		return struct{}{}, e.Call(ctx, request, nil, nil)
	}
	_, failed := fanout.Split(fanout.Ask(ctx, enginesOf(unchanged), removeImageTimeout, untag))
	failed = slices.DeleteFunc(failed, func(f fanout.Failure) bool { return errdefs.IsNotFound(f.Err) })
	if len(failed) == 0 {
		return nil
	}
	return fmt.Errorf("image %s is removed, but an older one still has that name: %w",
		ref.given, fanout.PartialError(failed, nil, ""))
}

// keptRepository has the images that services need, and that have lost their name.
const keptRepository = "skep-kept"

// renameNeeded gives a second name to the images that services need, before they lose their only one. An engine
// deletes an image with its last name.
func (im *Images) renameNeeded(ctx context.Context, holders []imageHolder) error {
	if len(holders) == 0 {
		return nil
	}
	if err := im.cluster.ConfirmSwarm(ctx); err != nil {
		return err
	}
	needed, ids := im.buildsOfServices(ctx), map[*engine.Engine]string{}
	for _, h := range holders {
		if slices.Contains(needed, h.image.ID) && len(h.image.RepoTags) == 1 {
			ids[h.Engine] = h.image.ID
		}
	}
	rename := func(ctx context.Context, e *engine.Engine) (struct{}, error) {
		name := fmt.Sprintf("%s:%.*s", keptRepository, state.ShortIDLen, strings.TrimPrefix(ids[e], "sha256:"))
		return struct{}{}, addName(ctx, e, ids[e], name)
	}
	_, failed := fanout.Split(fanout.Ask(ctx, slices.Collect(maps.Keys(ids)), fanout.AnswerTimeout, rename))
	if len(failed) > 0 {
		return fanout.PartialError(failed, nil, "")
	}
	return nil
}
