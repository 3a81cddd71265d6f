package images

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/state"
)

// Meaning is the image that a reference means, when engines may have different ones under it. An ID or a digest means
// itself, and a name means its record. If a trusted engine has changed the name since, it means the record that is
// about to be written.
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
	digest string // under which the name's repository is known to have the image, or ""
	record nameRecord
	stored bool // the record is in the store
	pinned bool // the name means another image by now
	doubt  error
}

// Doubt returns an error if it is unknown which of several images has got the name last. Commands that use the image
// must then warn or refuse.
func (m *Meaning) Doubt() error { return m.doubt }

// Meaning returns the image that a reference means. It does not block.
func (im *Images) Meaning(name string) *Meaning {
	ref := parseImageRef(name)
	return im.decide(ref, im.recordOf(ref))
}

// Confirm is like Meaning. If the lists of engines contradict the record, it reads them again: they may be older.
func (im *Images) Confirm(ctx context.Context, name string) *Meaning {
	m := im.Meaning(name)
	if m.stored && m.doubt == nil || strings.Contains(name, "@") || im.recordOf(m.ref).Name == "" {
		return m
	}
	im.reread(ctx, im.cluster.TrustedEngines())
	return im.Meaning(name)
}

func (im *Images) decide(ref imageRef, rec nameRecord) *Meaning {
	trusted := im.cluster.TrustedEngines()
	named := holdersBy(trusted, ref.byName)
	if _, digest, pinned := strings.Cut(ref.familiar, "@"); pinned {
		m := &Meaning{ref: ref, images: imagesOf(named), digest: digest}
		if !containsID(m.images, digest) {
			m.images = append(m.images, acceptedImage{ID: digest})
		}
		return m
	}
	if len(named) > 0 && rec.Name == "" {
		return im.observe(ref, rec, named)
	}
	if len(named) > 0 || im.inForce(rec) {
		return im.byRecord(ref, rec, named)
	}
	m := &Meaning{ref: ref, images: imagesOf(holdersBy(trusted, ref.byID))}
	if len(m.images) == 0 && ref.isID() {
		if found := imagesOf(holdersBy(im.cluster.Engines(), ref.byID)); len(found) == 1 {
			m.images = []acceptedImage{{ID: found[0].ID}} // without the size, which is a worker's claim
		}
	}
	return m
}

// byRecord returns the meaning of a name with a record. named are the trusted engines that have the name.
func (im *Images) byRecord(ref imageRef, rec nameRecord, named []imageHolder) *Meaning {
	m := im.describe(&Meaning{ref: ref, named: true, images: rec.Images, record: rec, stored: true}, named)
	var later, unordered []imageHolder
	for _, h := range named {
		last := rec.Silent[inventoryID(h.Engine)]
		hadBefore := last == h.image.ID || last == "" && slices.Contains(rec.Stale, h.image.ID)
		switch seen, known := rec.Seen[inventoryID(h.Engine)]; {
		case m.is(h.image):
		case known && seen != h.image.ID:
			later = append(later, h)
		case !known && !hadBefore:
			unordered = append(unordered, h)
		}
	}
	if len(later) > 0 {
		m = im.observe(ref, rec, later)
	} else if !im.inForce(rec) {
		left := im.observe(ref, rec, named)
		if !slices.ContainsFunc(left.listed, m.is) {
			left.setDoubt(fmt.Sprintf("it was last %.19s, which no node has now", rec.Images[0].ID))
		}
		return left
	}
	m.noteRivals(unordered)
	return m
}

// observe returns the meaning of a name that some trusted engines have given in an unknown order. If their images
// differ, it is in doubt, and the one with the latest date stands in.
func (im *Images) observe(ref imageRef, old nameRecord, holders []imageHolder) *Meaning {
	h := slices.MaxFunc(holders, func(a, b imageHolder) int { return cmp.Compare(a.image.Created, b.image.Created) })
	images := imagesOf([]imageHolder{h})
	m := &Meaning{ref: ref, named: true, images: images}
	m.record = nameRecord{Name: ref.familiar, Images: images, Observed: true}
	if !containsID(old.Images, h.image.ID) {
		m.record.Stale = idsOf(old.Images)
	}
	im.describe(m, holdersBy(im.cluster.TrustedEngines(), ref.byName))
	wouldShowDigest := slices.ContainsFunc(m.listed, func(img *engine.Image) bool { return !img.IDIsManifest })
	m.record.Digest, m.record.Pulled = m.digest, m.digest != "" || !wouldShowDigest
	m.noteRivals(holders)
	return m
}

// noteRivals puts a meaning in doubt if one of the holders has another image.
func (m *Meaning) noteRivals(holders []imageHolder) {
	if i := slices.IndexFunc(holders, func(h imageHolder) bool { return !m.is(h.image) }); i >= 0 {
		m.setDoubt(fmt.Sprintf("node %s has %.19s, which may have got the name later", holders[i].Name(), holders[i].image.ID))
	}
}

func (m *Meaning) setDoubt(reason string) {
	m.doubt = state.Errorf(errdefs.ErrFailedPrecondition, "image %s is ambiguous: it stands for %.19s, but %s; "+
		"pull or build it again, or choose with docker tag ID %[1]s", m.ref.given, m.images[0].ID, reason)
}

// describe completes a meaning with what trusted engines know: its digest, and its IDs in other stores and
// for other platforms among the holders of its name.
func (im *Images) describe(m *Meaning, named []imageHolder) *Meaning {
	m.images = slices.Clone(m.images)
	for _, h := range holdersOfID(im.cluster.TrustedEngines(), m.ids()...) {
		m.addListed(h.image)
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

func (m *Meaning) ids() []string { return idsOf(m.images) }

func idsOf(images []acceptedImage) (ids []string) {
	for _, image := range images {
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
