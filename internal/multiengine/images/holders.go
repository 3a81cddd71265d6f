package images

import (
	"cmp"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/state"
)

// meantHolders returns the answering engines that have the image that a reference means, the best first, and
// the reference to send to them. There is at least one engine if the error is nil.
func (im *Images) meantHolders(name string) (found []imageHolder, ref string, err error) {
	m := im.Meaning(name)
	if !m.named {
		return im.findImage(name)
	}
	answering := im.cluster.Answering()
	found, ref = holdersBy(answering, m.underName), name
	// Any ID of a trusted engine is among m.images. Others are only a worker's claim.
	if !slices.ContainsFunc(found, func(h imageHolder) bool { return containsID(m.images, h.image.ID) }) {
		for _, image := range m.images {
			if copies := holdersOfID(answering, image.ID); len(copies) > 0 {
				found, ref = copies, image.ID
				break
			}
		}
	}
	if len(found) == 0 {
		return nil, "", cmp.Or(im.unreachable(m), noSuchImage(name))
	}
	slices.SortStableFunc(found, func(a, b imageHolder) int { return m.rank(a.image.ID) - m.rank(b.image.ID) })
	return im.trustedFirst(found), ref, nil
}

// unreachable returns an error if an engine that does not answer has the meant image, else nil.
func (im *Images) unreachable(m *Meaning) error {
	text := func(node string) string {
		return "image " + m.ref.given + " is only on node " + node + ", which does not answer; pull it if it is in a registry"
	}
	for _, h := range holdersBy(im.cluster.Engines(), m.on) {
		if !h.Answers() {
			return state.Unreachable(h.Engine, text(h.Name()))
		}
	}
	if node := im.awaitedNode(m.record); node != "" {
		return state.Errorf(errdefs.ErrUnavailable, "%s", text(node))
	}
	return nil
}

// mostTrusted returns the holders of an image that should answer for it: trusted engines, or else
// those with an accepted image, or else all.
func (im *Images) mostTrusted(ref imageRef, holders []imageHolder) []imageHolder {
	if trusted := im.trusted(holders); len(trusted) > 0 {
		return trusted
	}
	accepted := im.Meaning(ref.given).images
	some := slices.DeleteFunc(slices.Clone(holders), func(h imageHolder) bool { return !containsID(accepted, h.image.ID) })
	if len(some) > 0 {
		return some
	}
	return holders
}

func holdersOfID(engines []*engine.Engine, ids ...string) (holders []imageHolder) {
	for _, id := range ids {
		holders = append(holders, holdersBy(engines, func(s engine.ImageSet) *engine.Image { return s.ByID(id) })...)
	}
	return holders
}

func containsID(images []acceptedImage, id string) bool {
	return slices.ContainsFunc(images, func(a acceptedImage) bool { return a.ID == id })
}

// imagesOf returns the different images of some holders.
func imagesOf(holders []imageHolder) (images []acceptedImage) {
	for _, h := range holders {
		if !containsID(images, h.image.ID) {
			images = append(images, acceptedImage{h.image.ID, h.image.Size})
		}
	}
	return images
}

// trusted returns the holders with trusted engines.
func (im *Images) trusted(holders []imageHolder) []imageHolder {
	return slices.DeleteFunc(slices.Clone(holders), func(h imageHolder) bool { return !im.cluster.Trusted(h.Engine) })
}

// trustedFirst returns the holders with trusted engines, followed by the others.
func (im *Images) trustedFirst(holders []imageHolder) []imageHolder {
	return preferring(holders, func(h imageHolder) bool { return im.cluster.Trusted(h.Engine) })
}

// preferring returns the holders that meet a condition, followed by the others.
func preferring(holders []imageHolder, meets func(imageHolder) bool) []imageHolder {
	var first, others []imageHolder
	for _, h := range holders {
		if meets(h) {
			first = append(first, h)
		} else {
			others = append(others, h)
		}
	}
	return append(first, others...)
}
