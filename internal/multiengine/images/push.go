package images

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/state"
)

// PushHolders returns the answering engines that may push the image with this name and tag. There is at least one
// engine if the error is nil.
func (im *Images) PushHolders(name string) ([]*engine.Engine, error) {
	m := im.Meaning(name)
	var engines []*engine.Engine
	var outdated error
	for _, e := range im.cluster.Answering() {
		img := m.ref.byName(e.Images())
		switch {
		case img == nil, !slices.Contains(img.RepoTags, m.ref.familiar):
		case m.NameFits(e):
			engines = append(engines, e)
		case outdated == nil:
			outdated = im.outdatedError(e, m)
		}
	}
	switch {
	case m.doubt != nil:
		return nil, m.doubt
	case len(engines) == 0:
		return nil, cmp.Or(outdated, im.unreachable(m), noSuchImage(name))
	case im.cluster.InSwarm():
		return im.pushTargets(engines, m.ref), nil
	}
	return engines, nil
}

// outdatedError explains why an engine does not push its image of a name.
func (im *Images) outdatedError(e *engine.Engine, m *Meaning) error {
	if len(im.EnginesWith(m)) == 0 {
		return cmp.Or(im.unreachable(m), noSuchImage(m.ref.given))
	}
	return state.Errorf(errdefs.ErrFailedPrecondition,
		"node %s has an outdated image %s; run skep image copy %[2]s, and push again", e.Name(), m.ref.given)
}

// PushOptions are the parameters of a push request.
type PushOptions struct {
	Query        url.Values // platform and any others the engine knows
	RegistryAuth string     // value of the X-Registry-Auth header
	Version      apiversion.Version
}

// Push pushes one tag, or all tags of a repository, each from an engine that has it. It pushes nothing if one of them
// is not available, and stops at the first failure.
func (im *Images) Push(ctx context.Context, ref string, o PushOptions, emit Emit) error {
	names, onWorkers := []string{ref}, []string(nil)
	if IsRepository(ref) {
		names, onWorkers = im.acceptedFirst(im.namesIn(ref))
	}
	if len(names) == 0 {
		return noSuchImage(ref)
	}
	holders := map[string][]*engine.Engine{}
	for _, name := range names {
		engines, err := im.PushHolders(name)
		if err != nil {
			return err
		}
		holders[name] = engines
	}
	for _, name := range names {
		id := idUnder(holders[name][0].Images(), FamiliarName(name))
		if err := pushFromFirst(ctx, holders[name], name, o, emit); err != nil {
			return err
		}
		if !im.cluster.Trusted(holders[name][0]) {
			continue
		}
		if err := im.RecordPush(ctx, name, id); err != nil {
			return err
		}
	}
	missing := slices.DeleteFunc(onWorkers, func(name string) bool { return im.isFromRegistry(ctx, name) })
	if len(missing) == 0 {
		return nil
	}
	return state.Errorf(errdefs.ErrFailedPrecondition,
		"only workers have %s, so only the other tags were pushed; push these by their names", state.SomeOf(missing))
}

// isFromRegistry reports whether all engines with a name say that its repository has their image already.
func (im *Images) isFromRegistry(ctx context.Context, name string) bool {
	ref := parseImageRef(name)
	return !slices.ContainsFunc(im.holders(ref), func(h imageHolder) bool { return !im.wasPulled(ctx, ref, h) })
}

// acceptedFirst separates the names that mean an image from those that only workers have. A worker must not get the
// login by adding a tag to a repository. If workers have the whole repository, all names are chosen.
func (im *Images) acceptedFirst(names []string) (chosen, others []string) {
	for _, name := range names {
		if im.Meaning(name).named {
			chosen = append(chosen, name)
		} else {
			others = append(others, name)
		}
	}
	if len(chosen) == 0 {
		return others, nil
	}
	return chosen, others
}

// pushFromFirst pushes one tag from the first engine that can be reached.
func pushFromFirst(ctx context.Context, engines []*engine.Engine, name string, o PushOptions, emit Emit) (err error) {
	repository := WithoutTag(name)
	query := url.Values{}
	maps.Copy(query, o.Query)
	query.Set("tag", strings.TrimPrefix(name, repository+":"))
	r := engine.Request{
		Method: http.MethodPost, Path: "/images/" + repository + "/push", Query: query,
		Header: http.Header{"X-Registry-Auth": {o.RegistryAuth}}, Version: o.Version,
	}
	for _, e := range engines {
		err = relayProgress(ctx, e, r, emit)
		if _, unreachable := errors.AsType[*engine.UnreachableError](err); !unreachable {
			break
		}
	}
	return err
}

// relayProgress sends a request, and emits the messages of its response as they are.
func relayProgress(ctx context.Context, e *engine.Engine, r engine.Request, emit Emit) error {
	ctx, stop := engineContext(ctx, e)
	defer stop()
	body, err := openProgress(ctx, e, r)
	if err != nil {
		return err
	}
	defer body.Close()
	return readMessages(body, func(raw []byte, _ *progressMessage) {
		_ = emit(append(slices.Clone(raw), '\n')) // fails only if the client has disconnected, which ends ctx
	})
}
