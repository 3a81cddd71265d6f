package images

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/fanout"
	"github.com/skep/skep/internal/multiengine/state"
)

// removeImageTimeout is long enough for an engine to delete large layers.
const removeImageTimeout = 2 * time.Minute

// TagImage adds a tag to the image that a reference means, on every engine that has it.
func (im *Images) TagImage(ctx context.Context, name string, query url.Values, v apiversion.Version) error {
	m := im.Meaning(name)
	engines, refs, err := im.tagTargets(m)
	if err := cmp.Or(err, m.doubt); err != nil {
		return err
	}
	if len(m.images) == 0 && im.Meaning(newName(query)).named {
		return state.Errorf(errdefs.ErrFailedPrecondition,
			"only workers have an image %s, so it does not replace %s; use its ID: docker tag ID %[2]s", name, newName(query))
	}
	replies := fanout.Ask(ctx, engines, fanout.AnswerTimeout, func(ctx context.Context, e *engine.Engine) (struct{}, error) {
		defer im.cluster.RefreshImages(ctx, e)
		return struct{}{}, e.Call(ctx, engine.Request{Method: http.MethodPost, Path: "/images/" + refs[e] + "/tag", Query: query, Version: v}, nil, nil)
	})
	done, failed := fanout.Split(replies)
	if len(done) > 0 {
		err = im.record(ctx, nameRecord{Name: newName(query), Images: m.images}, succeeded(engines, failed), nil)
	}
	return cmp.Or(imageActionError(name, failed, fanout.Names(done), "tagged"), err)
}

// tagTargets is like findOnAllStores, without the engines that have another image under a name.
func (im *Images) tagTargets(m *Meaning) (engines []*engine.Engine, refs map[*engine.Engine]string, err error) {
	if !m.named {
		return im.findOnAllStores(m.ref.given)
	}
	found, ref, err := im.meantHolders(m.ref.given)
	refs = map[*engine.Engine]string{}
	for _, h := range found {
		refs[h.Engine] = ref
	}
	return enginesOf(found), refs, err
}

// succeeded returns the engines that have not failed.
func succeeded(engines []*engine.Engine, failed []fanout.Failure) []*engine.Engine {
	return slices.DeleteFunc(slices.Clone(engines), func(e *engine.Engine) bool {
		return slices.ContainsFunc(failed, func(f fanout.Failure) bool { return f.From == e })
	})
}

// RemoveImage removes an image, or one of its names, from every engine that has it. It returns
// what was removed, without duplicates. If some engines fail, the image is still removed from
// the others, and the error lists the engines that failed. For RunHere, see withoutOthersImages.
func (im *Images) RemoveImage(ctx context.Context, name string, query url.Values, v apiversion.Version) ([]byte, error) {
	m, superseded := im.meaningToRemove(name)
	engines, refs, err := im.findOnAllStores(name)
	if err == nil {
		engines, err = im.withoutOthersImages(m, engines)
	} else if errdefs.IsNotFound(err) && m.named { // only copies are left
		engines, refs, err = im.tagTargets(m)
	}
	if err != nil {
		return nil, err
	}
	remove := func(from []*engine.Engine, called func(*engine.Engine) string, query url.Values) []fanout.Reply[[]byte] {
		return fanout.Ask(ctx, from, removeImageTimeout, func(ctx context.Context, e *engine.Engine) ([]byte, error) {
			defer im.cluster.RefreshImages(ctx, e)
			var items []byte
			err := e.Call(ctx, engine.Request{Method: http.MethodDelete, Path: "/images/" + called(e), Query: query, Version: v}, nil, &items)
			return items, err
		})
	}
	outdated := im.outdatedNames()
	for _, n := range outdated {
		if n.meaning.ref.familiar != m.ref.familiar {
			continue
		}
		if err := im.renameNeeded(ctx, n.holders); err != nil {
			return nil, fmt.Errorf("keep the older image %s that a service needs: %w", name, err)
		}
	}
	done, failed := fanout.Split(remove(engines, func(e *engine.Engine) string { return refs[e] }, query))
	if err := imageActionError(name, failed, fanout.Names(done), "removed"); err != nil {
		return nil, err
	}
	var recordErr error
	if !superseded && im.recordOf(m.ref).Name != "" {
		recordErr = im.writeRecord(ctx, nameRecord{Name: m.ref.familiar}, nil)
	}
	for _, image := range m.images {
		// Removing the last name deletes the image on that engine only, so delete the untagged
		// copies on other engines too. Engines where a container uses its copy keep it.
		copies, _ := fanout.Split(remove(im.untaggedCopies(image.ID), func(*engine.Engine) string { return image.ID }, nil))
		done = append(done, copies...)
	}
	if err := im.removeOutdatedNames(ctx, outdated); err != nil {
		return nil, err
	}
	if recordErr != nil && im.Meaning(name).stored {
		return nil, fmt.Errorf("the name %s still means a copy of its image: %w", name, recordErr)
	}
	removed := [][]byte{}
	for _, r := range done {
		removed = append(removed, r.Value)
	}
	return joinUnique(removed)
}

// untaggedCopies returns the engines that have the image, or nil if any engine has it with a
// name.
func (im *Images) untaggedCopies(id string) []*engine.Engine {
	var on []*engine.Engine
	for _, h := range holdersOfID(im.cluster.Answering(), id) {
		if shortTag(h.image.RepoTags) != "" || shortTag(h.image.RepoDigests) != "" {
			return nil
		}
		on = append(on, h.Engine)
	}
	return on
}

// imageActionError combines the errors of an operation that was sent to every engine with the
// image. Engines that no longer have the image are ignored.
func imageActionError(name string, failed []fanout.Failure, done []string, did string) error {
	known := slices.DeleteFunc(slices.Clone(failed), func(f fanout.Failure) bool { return errdefs.IsNotFound(f.Err) })
	switch {
	case len(known) > 0:
		return fanout.PartialError(known, done, did)
	case len(done) == 0:
		return cmp.Or(fanout.CommonError(failed), noSuchImage(name)) // the engines may lack only one platform of it
	default:
		return nil
	}
}

// joinUnique joins JSON arrays and drops duplicate elements.
func joinUnique(arrays [][]byte) ([]byte, error) {
	var all [][]byte
	seen := map[string]bool{}
	for _, array := range arrays {
		elements, err := rawjson.Split(array)
		if err != nil {
			return nil, err
		}
		for _, e := range elements {
			if !seen[string(e)] {
				seen[string(e)] = true
				all = append(all, e)
			}
		}
	}
	return append(rawjson.Join(all), '\n'), nil
}
