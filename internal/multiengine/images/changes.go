package images

import (
	"context"
	"maps"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/state"
)

// maxNameChanges bounds the names that wait to be recorded. Events about further names are dropped.
const maxNameChanges = 1024

// nameChanges are the names that trusted engines have given without a request that this package
// has seen: in builds, and on their own sockets. The zero value is ready to use.
type nameChanges struct {
	mu      sync.Mutex
	pending map[string]nameChange // by name; guarded by mu
	builds  map[*openBuild]bool   // guarded by mu
}

// openBuild is a build that may be running. before has the images that need not be recorded any more.
type openBuild struct {
	engine *engine.Engine
	before engine.ImageSet
}

type nameChange struct {
	engine *engine.Engine
	kind   changeKind
	id     string // of the image; "" for inRegistry
	at     time.Time
	// wasInRegistry is set if a build has resulted in an image that had a registry's digest before. Such a digest
	// does not show that this build has pulled or pushed it.
	wasInRegistry bool
}

type changeKind int

const (
	built      changeKind = iota // the name is new in the list of an engine that builds
	tagged                       // the only sign of a build that has resulted in the image that the engine had
	inRegistry                   // pulled or pushed
)

// EngineEvent notes the names that an engine gives. It does not block.
func (im *Images) EngineEvent(e *engine.Engine, ev engine.Event) {
	if ev.Type != "image" || !im.cluster.Trusted(e) {
		return
	}
	age := max(state.EngineNow(e).Sub(time.Unix(0, ev.TimeNano)), 0)
	name, change := ev.Actor.ID, nameChange{engine: e, kind: inRegistry, at: time.Now().Add(-age)}
	switch ev.Action {
	case "pull", "push":
	case "tag":
		name, change.kind, change.id = ev.Actor.Attributes["name"], tagged, ev.Actor.ID
	default:
		return
	}
	name = FamiliarName(name)
	c := &im.changes
	c.mu.Lock()
	defer c.mu.Unlock()
	if old, known := c.pending[name]; known && old.kind == built && old.id == change.id {
		return
	}
	if name != "" && !strings.Contains(name, "@") && len(c.pending) < maxNameChanges {
		c.addLocked(name, change)
	}
}

func (c *nameChanges) addLocked(name string, change nameChange) {
	if c.pending == nil {
		c.pending = map[string]nameChange{}
	}
	c.pending[name] = change
}

// BeginBuild makes the names that an engine gains count as built, until done is called. The engine's
// images must have been read by then.
func (im *Images) BeginBuild(e *engine.Engine) (done func(context.Context)) {
	if !im.cluster.Trusted(e) {
		return func(context.Context) {}
	}
	c, b := &im.changes, &openBuild{e, e.Images()}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.builds == nil {
		c.builds = map[*openBuild]bool{}
	}
	c.builds[b] = true
	return func(ctx context.Context) {
		im.RecordChanges(ctx)
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.builds, b)
	}
}

// collect returns the changes that have not been recorded yet.
func (c *nameChanges) collect() map[string]nameChange {
	c.mu.Lock()
	defer c.mu.Unlock()
	for b := range c.builds {
		now := b.engine.Images()
		for _, img := range now.All {
			for _, tag := range img.RepoTags {
				old, event := b.before.ByRef(tag), c.pending[tag]
				pulled := event.engine == b.engine && event.kind == inRegistry
				if (old == nil || old.ID != img.ID) && !pulled && now.ByRef(tag) != nil {
					had := b.before.ByID(img.ID)
					wasInRegistry := had != nil && parseImageRef(tag).provenDigest(had) != ""
					c.addLocked(tag, nameChange{b.engine, built, img.ID, time.Now(), wasInRegistry})
				}
			}
		}
		if len(now.All) > 0 { // an engine that reconnects has no list for a while
			b.before = now
		}
	}
	if len(c.pending) == 0 {
		return nil
	}
	return maps.Clone(c.pending)
}

// RecordChanges records the names that engines have given by themselves. It must be called before a
// request that depends on the meaning of names.
func (im *Images) RecordChanges(ctx context.Context) {
	c, refreshed := &im.changes, map[*engine.Engine]bool{}
	for name, change := range c.collect() {
		ref := parseImageRef(name)
		rec := im.recordOf(ref)
		superseded := change.kind != built && rec.At.After(change.at)
		if !superseded && (change.kind != inRegistry || rec.Name != "") {
			img := ref.byName(change.engine.Images())
			if (img == nil || img.ID != change.id) && !refreshed[change.engine] {
				im.cluster.RefreshImages(ctx, change.engine)
				refreshed[change.engine] = true
			}
			im.recordChange(ctx, ref, rec, change)
		}
		// Only now, so that a concurrent request does not go on without the record.
		c.mu.Lock()
		if c.pending[name] == change {
			delete(c.pending, name)
		}
		c.mu.Unlock()
	}
}

func (im *Images) recordChange(ctx context.Context, ref imageRef, old nameRecord, change nameChange) {
	img := ref.byName(change.engine.Images())
	if img == nil || change.id != "" && change.id != img.ID {
		return
	}
	m := im.Meaning(ref.given)
	recorded := m.record.Name != "" && m.is(img)
	rec := nameRecord{Name: ref.given, Images: []acceptedImage{{img.ID, img.Size}}, Pulled: change.kind == inRegistry}
	switch change.kind {
	case built:
		if recorded && containsID(old.Images, img.ID) {
			return
		}
		rec.Pulled = ref.provenDigest(img) != "" && !change.wasInRegistry || im.origins.isKnown(ref, img)
		rec.MayBePushed = ref.mayBePushed(img)
	case tagged:
		if m.is(img) {
			return
		}
	case inRegistry:
		if recorded && old.Pulled {
			return
		}
	}
	on := []*engine.Engine{change.engine}
	if containsID(old.Images, img.ID) { // its other IDs stay valid
		rec.Images = old.Images
		for _, h := range holdersBy(im.cluster.Engines(), ref.byName) {
			if recorded && m.is(h.image) {
				on = append(on, h.Engine)
			}
		}
	}
	im.record(ctx, rec, on)
}

// RecordPush records that the registry has a build, if the name still means that. The name then follows the registry,
// as after `docker push`.
func (im *Images) RecordPush(ctx context.Context, name, id string) {
	m := im.Meaning(name)
	if !m.record.Pulled && containsID(m.images, id) {
		holders := enginesOf(holdersBy(im.cluster.Engines(), m.underName))
		im.record(ctx, nameRecord{Name: name, Images: m.images, Pulled: true}, holders)
	}
}

// RecordCommit reads the images of an engine after a commit with this query, and accepts the new one.
func (im *Images) RecordCommit(ctx context.Context, e *engine.Engine, query url.Values) {
	im.cluster.RefreshImages(ctx, e)
	if made := parseImageRef(newName(query)).byName(e.Images()); made != nil {
		// Without the size, which may be a worker's claim.
		im.record(ctx, nameRecord{Name: newName(query), Images: []acceptedImage{{ID: made.ID}}}, nil)
	}
}

// newName returns the name that an import, a tag or a commit gives to an image, or "".
func newName(query url.Values) string {
	repo, tag := query.Get("repo"), query.Get("tag")
	if repo == "" || tag == "" {
		return repo
	}
	return repo + ":" + tag
}
