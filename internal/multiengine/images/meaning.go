package images

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skep/skep/internal/docker/engine"
)

// Meaning is the image that a reference means, when engines may have different ones under it:
//
//   - The ID or digest in the reference itself.
//   - The image that a user last gave the name: the one in its record, unless a trusted engine has
//     got another one under the name since.
//   - Without a record, the image that a trusted engine has created or tagged last.
//
// In a swarm, a name that only workers have means no image for other nodes, like the zero value.
type Meaning struct {
	ref imageRef
	// images has an entry for each known image store and platform, the best first; none if the
	// reference means no image.
	images []acceptedImage
	// named is set if the reference is a name, which engines may have given to other images.
	named bool
	// listed are the images as trusted engines list them, to recognize them under other IDs.
	listed []*engine.Image
	digest string     // under which the name's repository is known to have the image, or ""
	record nameRecord // zero unless it has decided
	pinned bool       // the name means another image by now

	localOnly atomic.Pointer[[]*engine.Engine] // caches the result of Images.LocalOnly
}

// Meaning returns the image that a reference means now.
func (im *Images) Meaning(name string) *Meaning {
	at := im.cluster.Changes()
	known := im.meanings.get(name, at)
	if known != nil && bytes.Equal(known.record, im.records.Record(recordKind, known.key)) {
		return known.Meaning
	}
	ref := parseImageRef(name)
	fresh := &cachedMeaning{key: recordKey(ref.familiar)}
	fresh.record = im.records.Record(recordKind, fresh.key)
	fresh.Meaning = im.decide(ref)
	im.meanings.put(name, at, fresh)
	return fresh.Meaning
}

func (im *Images) decide(ref imageRef) *Meaning {
	trusted := im.cluster.TrustedEngines()
	named := holdersBy(trusted, ref.byName)
	if _, digest, pinned := strings.Cut(ref.familiar, "@"); pinned {
		m := &Meaning{ref: ref, images: imagesOf(named), digest: digest}
		if !containsID(m.images, digest) {
			m.images = append(m.images, acceptedImage{ID: digest})
		}
		return m
	}
	rec, later := im.recordOf(ref), named
	if im.inForce(rec) {
		later = slices.DeleteFunc(slices.Clone(named), func(h imageHolder) bool { return !im.isLater(h, rec) })
		m := im.describe(&Meaning{ref: ref, named: true, images: rec.Images, record: rec}, named)
		if len(later) == 0 || m.is(im.latest(later).image) {
			return m
		}
	}
	if len(later) > 0 {
		return im.describe(&Meaning{ref: ref, named: true, images: imagesOf([]imageHolder{im.latest(later)})}, named)
	}
	m := &Meaning{ref: ref, images: imagesOf(holdersBy(trusted, ref.byID))}
	if len(m.images) == 0 && ref.isID() {
		if found := imagesOf(holdersBy(im.cluster.Engines(), ref.byID)); len(found) == 1 {
			m.images = []acceptedImage{{ID: found[0].ID}} // without the size, which is a worker's claim
		}
	}
	return m
}

// isLater reports whether a trusted engine has got its image under a name after the name's record was written.
func (im *Images) isLater(h imageHolder, rec nameRecord) bool {
	if seen, known := rec.Seen[inventoryID(h.Engine)]; known {
		return seen != h.image.ID
	}
	isNew := !containsID(rec.Images, h.image.ID) && !slices.Contains(rec.Stale, h.image.ID)
	return rec.At.IsZero() || isNew && im.tagTimes.of(h).After(rec.At)
}

// latest returns the holder of the image that was created or tagged last. Engines are asked only if they differ.
func (im *Images) latest(holders []imageHolder) imageHolder {
	first := holders[0]
	differs := func(h imageHolder) bool { return h.image.ID != first.image.ID && !sharesDigest(h.image, first.image) }
	if !slices.ContainsFunc(holders, differs) {
		return first
	}
	times := make([]time.Time, len(holders))
	var asking sync.WaitGroup
	for i, h := range holders {
		asking.Go(func() { times[i] = im.tagTimes.of(h) })
	}
	asking.Wait()
	best := 0
	for i, h := range holders {
		if cmp.Or(times[i].Compare(times[best]), cmp.Compare(h.image.Created, holders[best].image.Created)) > 0 {
			best = i
		}
	}
	return holders[best]
}

// describe completes a meaning with what trusted engines know: its digest, and its IDs in other stores and
// for other platforms among the holders of its name.
func (im *Images) describe(m *Meaning, named []imageHolder) *Meaning {
	m.images = slices.Clone(m.images)
	trusted := im.cluster.TrustedEngines()
	for _, image := range m.images {
		for _, h := range holdersOfID(trusted, image.ID) {
			m.addListed(h.image)
		}
	}
	for _, h := range named {
		if !containsID(m.images, h.image.ID) && m.is(h.image) {
			m.images = append(m.images, acceptedImage{h.image.ID, h.image.Size})
			m.addListed(h.image)
		}
	}
	m.digest = cmp.Or(m.digest, m.record.Digest)
	return m
}

func (m *Meaning) addListed(img *engine.Image) {
	m.digest = cmp.Or(m.digest, m.ref.provenDigest(img))
	if !slices.ContainsFunc(m.listed, func(l *engine.Image) bool { return bytes.Equal(l.Raw, img.Raw) }) {
		m.listed = append(m.listed, img)
	}
}

// is reports whether an engine's image is the meant one, in any store and for any platform. For a
// worker, this is only as true as its list.
func (m *Meaning) is(img *engine.Image) bool {
	switch {
	case img == nil:
		return false
	case containsID(m.images, img.ID), m.digest != "" && hasDigest(img, m.digest):
		return true
	}
	stale := slices.Contains(m.record.Stale, img.ID)
	return slices.ContainsFunc(m.listed, func(l *engine.Image) bool {
		return sharesDigest(l, img) || !stale && sameImage(l, img)
	})
}

// on returns the meant image on an engine, with the name if possible, or nil.
func (m *Meaning) on(set engine.ImageSet) *engine.Image {
	if img := m.underName(set); img != nil {
		return img
	}
	for _, image := range m.images {
		if img := set.ByID(image.ID); img != nil {
			return img
		}
	}
	if m.digest == "" {
		return nil
	}
	return set.ByRef(m.ref.repository() + "@" + m.digest)
}

// underName returns the image that an engine has under the name if it is the meant one, else nil.
func (m *Meaning) underName(set engine.ImageSet) *engine.Image {
	if img := m.ref.byName(set); m.is(img) {
		return img
	}
	return nil
}

// NameFits reports whether the reference can be sent to an engine: it then means this image, or none.
func (m *Meaning) NameFits(e *engine.Engine) bool {
	img := m.ref.byName(e.Images())
	return !m.named || m.is(img) || img == nil && !m.pinned
}

// HasOwn reports whether an engine has an image of its own under the name.
func (m *Meaning) HasOwn(e *engine.Engine) bool {
	return !m.pinned && !m.NameFits(e)
}

// MayPullName reports whether a client may replace the image by what its name means in a registry.
func (m *Meaning) MayPullName() bool {
	return !m.named || m.inRegistry() || m.pullDigest() != "" && !m.record.isLocal()
}

// rank orders the images of a meaning: the lowest is the best.
func (m *Meaning) rank(id string) int {
	if i := slices.IndexFunc(m.images, func(a acceptedImage) bool { return a.ID == id }); i >= 0 {
		return i
	}
	return len(m.images)
}

// Pin identifies the image that a name has meant, whatever the name means later. It is zero if the
// name has meant none.
type Pin struct {
	Name   string
	IDs    []string
	Digest string `json:",omitzero"` // under which a registry may have it
}

// Pin returns the identity of the image if it was asked for by a name.
func (m *Meaning) Pin() Pin {
	if m == nil || !m.named {
		return Pin{}
	}
	return Pin{Name: m.ref.given, IDs: m.ids(), Digest: m.pullDigest()}
}

// PinOf returns the identity of the image of a container, as its engine reports it.
func PinOf(e *engine.Engine, c *engine.Container, name string) Pin {
	ref := parseImageRef(name)
	if ref.familiar == "" || ref.isID() || strings.Contains(ref.familiar, "@") || c.ImageID == "" {
		return Pin{}
	}
	m := &Meaning{ref: ref, named: true, images: []acceptedImage{{ID: c.ImageID}}}
	if img := e.Images().ByID(c.ImageID); img != nil {
		m.addListed(img)
	}
	return m.Pin()
}

func (m *Meaning) ids() (ids []string) {
	for _, image := range m.images {
		ids = append(ids, image.ID)
	}
	return ids
}

// Pinned returns the meaning that a name had when it was pinned.
func (im *Images) Pinned(p Pin) *Meaning {
	now := im.Meaning(p.Name)
	m := &Meaning{ref: now.ref, named: true, digest: p.Digest, pinned: true}
	for _, id := range p.IDs {
		image := acceptedImage{ID: id}
		if found := imagesOf(holdersOfID(im.cluster.TrustedEngines(), id)); len(found) > 0 {
			image = found[0]
		}
		m.images = append(m.images, image)
		if now.named && containsID(now.images, id) {
			m.record, m.pinned = now.record, false
		}
	}
	if m.pinned {
		m.record.Stale = now.ids()
	}
	return im.describe(m, holdersBy(im.cluster.TrustedEngines(), m.ref.byName))
}

// maxMeanings bounds meaningCache.
const maxMeanings = 1024

// meaningCache keeps meanings until an engine's images change, so that consecutive creates don't
// search all engines. The zero value is ready to use.
type meaningCache struct {
	mu      sync.Mutex
	changes uint64                    // value of state.Cluster.Changes when byName was filled; guarded by mu
	byName  map[string]*cachedMeaning // guarded by mu
}

type cachedMeaning struct {
	*Meaning
	key    string // of the record
	record []byte // as it was stored
}

func (c *meaningCache) get(name string, at uint64) *cachedMeaning {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.changes != at {
		return nil
	}
	return c.byName[name]
}

func (c *meaningCache) put(name string, at uint64, m *cachedMeaning) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.changes != at || c.byName == nil || len(c.byName) >= maxMeanings {
		c.changes, c.byName = at, map[string]*cachedMeaning{}
	}
	c.byName[name] = m
}
