package builds

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/state"
)

// A build with BuildKit consists of several requests that must all reach one engine: the
// build itself, the session over which the engine reads the client's files, and an upload if
// the context comes from standard input. Only the build request has the parameters that
// placement needs, and it is often not the first to arrive, so the others wait for it.
//
// Other clients send no build request: they open a connection to BuildKit's control service
// (/grpc) and request builds within it, where a proxy does not look. Their placement
// preferences are sent only after the engine has answered other calls, too late to select
// the engine. All of these connections go to one default engine, so that they share its
// images and build cache. The sessions of such a client go to the engine of its connection.

// uploadPrefix marks the request that uploads the context of a build.
const uploadPrefix = "upload-request:"

// hasBuildKit reports whether an engine includes BuildKit.
func hasBuildKit(e *engine.Engine) bool {
	id := e.Identity()
	return id != nil && id.OSType == "linux" &&
		!strings.HasPrefix(id.ID, "podman:") // Podman's builds have no sessions
}

// IsUpload reports whether a build request only uploads the context of another build.
func IsUpload(query url.Values) bool {
	return strings.HasPrefix(query.Get("buildid"), uploadPrefix)
}

// PlaceBuildKit is PlaceBuild for builds with BuildKit. It binds the build's session and
// upload to the selected engine. If the session already has an engine, the build must run
// there. An error is returned only when the session has closed, ctx is done or two seconds
// have passed.
func (b *Builds) PlaceBuildKit(ctx context.Context, query url.Values) (*Placement, error) {
	held, err := b.acquireBindings(query)
	if err != nil {
		return nil, err
	}
	leave := func() {
		for _, s := range held {
			b.bindings.release(s)
		}
	}
	place, err := b.placeWithBindings(ctx, query, held)
	if err != nil {
		for _, s := range held {
			b.bindings.reject(s, err)
		}
		for _, s := range held {
			b.bindings.awaitSessionClose(ctx, s)
		}
		leave()
		return nil, err
	}
	unreserve := place.Release
	place.Release = func() {
		unreserve()
		leave()
	}
	return place, nil
}

// placeWithBindings places a build whose bindings have been acquired.
func (b *Builds) placeWithBindings(ctx context.Context, query url.Values, held []*engineBinding) (*Placement, error) {
	r, sent, err := b.readBuild(ctx, query)
	if err != nil {
		return nil, err
	}
	capable := b.buildKitEngines()
	if len(capable) == 0 {
		return nil, errNoBuildKit()
	}
	if err := r.Restrict(capable, "BuildKit"); err != nil {
		return nil, err
	}
	e, reserved, err := b.placeAndBind(r, held)
	if err != nil {
		return nil, err
	}
	return &Placement{Engine: e, Query: sent, Release: func() { b.cluster.Release(reserved) }}, nil
}

// acquireBindings returns the bindings of a build: that of its session before its own.
func (b *Builds) acquireBindings(query url.Values) (held []*engineBinding, err error) {
	for _, id := range []bindingKey{{sessionBinding, query.Get("session")}, {buildBinding, query.Get("buildid")}} {
		if id.id == "" {
			continue
		}
		s, err := b.bindings.acquire(id)
		if err != nil {
			for _, other := range held {
				b.bindings.release(other)
			}
			return nil, err
		}
		held = append(held, s)
	}
	return held, nil
}

// placeAndBind places a build and binds it to the selected engine. If the first binding
// already has an engine, the build must run there.
func (b *Builds) placeAndBind(r *state.Request, held []*engineBinding) (*engine.Engine, *state.Reservation, error) {
	if len(held) == 0 {
		reserved, err := b.cluster.Reserve(r)
		if err != nil {
			return nil, nil, err
		}
		return reserved.Engine, reserved, nil
	}
	table := &b.bindings
	at := table.engineOf(held[0])
	for {
		reserved, err := b.placeAt(r, at)
		if err != nil {
			return nil, nil, err
		}
		if at = table.bind(held[0], reserved.Engine); at == reserved.Engine {
			for _, s := range held[1:] {
				table.rebind(s, at)
			}
			return at, reserved, nil
		}
		b.cluster.Release(reserved) // a concurrent session was bound to another engine
	}
}

// placeAt places a build on the engine at, or on any engine if at is nil.
func (b *Builds) placeAt(r *state.Request, at *engine.Engine) (*state.Reservation, error) {
	if at == nil {
		return b.cluster.Reserve(r)
	}
	bound := *r
	bound.Only = map[*engine.Engine]bool{}
	if r.Only[at] {
		bound.Only[at] = true
	}
	reserved, err := b.cluster.Reserve(&bound)
	if err != nil {
		err = fmt.Errorf("the session of this build is on node %s, so the build must run there: %w", at.Name(), err)
	}
	return reserved, err
}

// SessionEngine returns the engine for a session. That is the engine of the session's build
// if it has been placed, else that of the client's control connection, if there is one.
// Otherwise SessionEngine waits for the build. If none arrives in time, it binds the session
// to the default build engine, and later requests must follow it. If the build is rejected,
// the error is a *RefusedError. client is as for BuildControl. The caller must call
// leave when the session has ended.
func (b *Builds) SessionEngine(ctx context.Context, session, client string) (_ *engine.Engine, leave func(), err error) {
	if session == "" {
		return nil, nil, state.Invalidf("no session ID provided")
	}
	table := &b.bindings
	s, err := table.acquire(bindingKey{sessionBinding, session})
	if err != nil {
		return nil, nil, err
	}
	defer func() {
		if err != nil {
			table.release(s)
		}
	}()
	e := table.engineOf(s)
	if e == nil {
		if at := b.controlEngine(client); at != nil {
			e = table.bind(s, at)
		}
	}
	if e == nil {
		if e, err = table.wait(ctx, s); err != nil {
			return nil, nil, err
		}
	}
	if e == nil {
		home, err := b.defaultBuildEngine()
		if err != nil {
			return nil, nil, err
		}
		e = table.bind(s, home)
	}
	return e, func() { table.release(s) }, nil
}

// UploadEngine waits for the build that an upload belongs to and returns its engine. query
// is that of the upload. The caller must call leave when the upload has ended.
func (b *Builds) UploadEngine(ctx context.Context, query url.Values) (_ *engine.Engine, leave func(), err error) {
	id := strings.TrimPrefix(query.Get("buildid"), uploadPrefix)
	if id == "" {
		return nil, nil, state.Invalidf("build ID not provided")
	}
	table := &b.bindings
	s, err := table.acquire(bindingKey{buildBinding, id})
	if err != nil {
		return nil, nil, err
	}
	e, err := table.wait(ctx, s)
	if err == nil && e == nil {
		err = state.Errorf(errdefs.ErrNotFound, "no build %s arrived for this upload within %s", id, buildWaitTimeout)
	}
	if err != nil {
		table.release(s)
		return nil, nil, err
	}
	return e, func() { table.release(s) }, nil
}

// BuildControl returns the engine for a connection to BuildKit's control service. client
// identifies the client, because all of its connections must reach the same engine. The
// caller must call done when the connection has ended.
func (b *Builds) BuildControl(client string) (_ *engine.Engine, done func(), err error) {
	e := b.controlEngine(client)
	if e == nil {
		if e, err = b.defaultBuildEngine(); err != nil {
			return nil, nil, err
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.controlEngines[client] = append(b.controlEngines[client], e)
	return e, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		open := b.controlEngines[client]
		i := slices.Index(open, e)
		if open = slices.Delete(open, i, i+1); len(open) == 0 {
			delete(b.controlEngines, client)
		} else {
			b.controlEngines[client] = open
		}
	}, nil
}

// controlEngine returns the engine of a client's newest control connection, or nil if none
// is reachable.
func (b *Builds) controlEngine(client string) *engine.Engine {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range slices.Backward(b.controlEngines[client]) {
		if e.Answers() {
			return e
		}
	}
	return nil
}

// LabelBuilder is an engine label. Engines with the value "true" are preferred for builds
// whose engine must be selected before anything is known about them.
const LabelBuilder = "skep.builder"

// defaultBuildEngine returns the first healthy engine by name that has BuildKit, preferring
// those with LabelBuilder. The choice is the same after a restart and for every manager of
// the same engines, so that build caches stay useful. It changes only while that engine is
// not healthy.
func (b *Builds) defaultBuildEngine() (*engine.Engine, error) {
	capable := b.buildKitEngines()
	if len(capable) == 0 {
		return nil, errNoBuildKit()
	}
	var home *engine.Engine
	for _, e := range capable {
		switch {
		case e.State() != engine.Healthy: // in maintenance: accepts no new work
		case e.Identity().Labels[LabelBuilder] == "true":
			return e, nil
		case home == nil:
			home = e
		}
	}
	if home == nil {
		return nil, state.Errorf(errdefs.ErrUnavailable, "no engine with BuildKit accepts builds: node %s is in maintenance", capable[0].Name())
	}
	return home, nil
}

// buildKitEngines returns the reachable engines that have BuildKit, by name.
func (b *Builds) buildKitEngines() (capable []*engine.Engine) {
	for _, e := range b.cluster.Answering() {
		if hasBuildKit(e) {
			capable = append(capable, e)
		}
	}
	return capable
}

func errNoBuildKit() error {
	return state.Errorf(errdefs.ErrUnavailable, "no reachable engine has BuildKit, which needs a Docker Engine on Linux; build with DOCKER_BUILDKIT=0")
}
