package images

import (
	"cmp"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/state"
)

// imageRef is an image reference given by a user, parsed once for all engines.
type imageRef struct {
	given    string
	familiar string // "busybox:latest" or "busybox@sha256:…", as engines list it; "" if it is not a valid name
	idPrefix string // "sha256:…", possibly truncated; "" if it is not a valid ID
}

func parseImageRef(s string) imageRef {
	ref := imageRef{given: s}
	hex := strings.TrimPrefix(s, "sha256:")
	if hex != "" && len(hex) <= state.FullIDLen && strings.Trim(hex, "0123456789abcdef") == "" {
		ref.idPrefix = "sha256:" + hex
	}
	if len(hex) == state.FullIDLen {
		return ref
	}
	named, err := reference.ParseNormalizedNamed(s)
	if err != nil {
		return ref
	}
	ref.familiar = familiarName(named)
	return ref
}

// familiarName formats a reference as engines list it. If it has a digest, the tag is dropped,
// as engines do.
func familiarName(named reference.Named) string {
	if digested, ok := named.(reference.Digested); ok {
		if only, err := reference.WithDigest(reference.TrimNamed(named), digested.Digest()); err == nil {
			return reference.FamiliarString(only)
		}
	}
	return reference.FamiliarString(reference.TagNameOnly(named))
}

// isImageID reports whether id has the form of a whole ID.
func isImageID(id string) bool { return state.IsFullID(strings.TrimPrefix(id, "sha256:")) }

// isID reports whether the reference has the form of an ID, at least as long as lists show it.
func (r imageRef) isID() bool { return len(r.idPrefix) >= len("sha256:")+state.ShortIDLen }

// find returns the matching image of the set, or nil. Names take precedence over ID prefixes.
func (r imageRef) find(set engine.ImageSet) *engine.Image {
	if img := r.byName(set); img != nil {
		return img
	}
	return r.byID(set)
}

func (r imageRef) byName(set engine.ImageSet) *engine.Image {
	if r.familiar == "" {
		return nil
	}
	return set.ByRef(r.familiar)
}

// byID returns the only image whose ID has the given prefix, or nil if there is none or more
// than one.
func (r imageRef) byID(set engine.ImageSet) *engine.Image {
	if r.idPrefix == "" {
		return nil
	}
	if img := set.ByID(r.idPrefix); img != nil {
		return img
	}
	var found *engine.Image
	for _, img := range set.All {
		if strings.HasPrefix(img.ID, r.idPrefix) {
			if found != nil {
				return nil
			}
			found = img
		}
	}
	return found
}

// imageHolder is an engine that has an image.
type imageHolder struct {
	*engine.Engine
	image *engine.Image
}

// holders returns the answering engines that have the image, trusted ones first. If any of them
// knows the reference as a name, matches by ID prefix on other engines are ignored. But a name that
// only workers have does not hide an ID.
func (im *Images) holders(ref imageRef) []imageHolder {
	answering := im.cluster.Answering()
	found := holdersBy(answering, ref.byName)
	if len(found) == 0 || ref.isID() && len(im.trusted(found)) == 0 {
		if byID := holdersBy(answering, ref.byID); len(byID) > 0 {
			found = byID
		}
	}
	return im.trustedFirst(found)
}

func holdersBy(engines []*engine.Engine, find func(engine.ImageSet) *engine.Image) []imageHolder {
	var out []imageHolder
	for _, e := range engines {
		if img := find(e.Images()); img != nil {
			out = append(out, imageHolder{e, img})
		}
	}
	return out
}

// findImage returns the answering engines that have the image, and the reference to send to
// them: the name as given if it is a name, because engines treat tags and IDs differently,
// otherwise the full ID. There is at least one engine if the error is nil.
func (im *Images) findImage(name string) (found []imageHolder, ref string, err error) {
	parsed := parseImageRef(name)
	found = im.holders(parsed)
	if len(found) == 0 {
		return nil, "", noSuchImage(name)
	}
	if parsed.byName(found[0].Images()) == found[0].image {
		return found, name, nil
	}
	id := found[0].image.ID
	for _, h := range found {
		if h.image.ID != id {
			return nil, "", state.Invalidf("image ID %s is ambiguous: it matches %s and %s; give a longer prefix", name, id, h.image.ID)
		}
	}
	return found, id, nil
}

// ImageHolders returns the answering engines that should answer for an image, and the reference to
// send to them. There is at least one engine if the error is nil.
func (im *Images) ImageHolders(name string) (engines []*engine.Engine, ref string, err error) {
	found, ref, err := im.meantHolders(name)
	return enginesOf(im.mostTrusted(parseImageRef(name), found)), ref, err
}

// EnginesWith returns the answering engines that have the meant image or, if the reference means
// none, any image under it.
func (im *Images) EnginesWith(m *Meaning) []*engine.Engine {
	if m.named {
		return enginesOf(holdersBy(im.cluster.Answering(), m.on))
	}
	return enginesOf(im.holders(m.ref))
}

func enginesOf(holders []imageHolder) (engines []*engine.Engine) {
	for _, h := range holders {
		engines = append(engines, h.Engine)
	}
	return engines
}

// FamiliarName returns a reference as engines list it, such as "busybox:latest", or "" if it is
// not a valid name.
func FamiliarName(name string) string { return parseImageRef(name).familiar }

// HoldersOfAll returns the answering engines that can save all of the images, and the references to
// send to them. There is at least one engine if the error is nil.
func (im *Images) HoldersOfAll(names []string) (engines []*engine.Engine, refs []string, err error) {
	count := map[*engine.Engine]int{}
	remedy := "; save them one by one, or bring them together with skep image copy"
	for _, name := range names {
		found, ref, err := im.meantHolders(name)
		err = cmp.Or(err, im.Meaning(name).doubt)
		if err != nil && !errdefs.IsNotFound(err) {
			return nil, nil, err
		}
		if err != nil {
			remedy = ""
		} else if ref != name && im.Meaning(name).named {
			return nil, nil, state.Errorf(errdefs.ErrFailedPrecondition, "only copies of image %s without the name "+
				"are available, so the archive would lack it; run docker tag %[1]s %[1]s, and save again", name)
		}
		refs = append(refs, ref)
		for _, h := range im.mostTrusted(parseImageRef(name), found) {
			count[h.Engine]++
		}
	}
	for _, e := range im.cluster.Answering() {
		if count[e] == len(names) {
			engines = append(engines, e)
		}
	}
	if len(engines) == 0 {
		return nil, nil, state.Errorf(errdefs.ErrNotFound,
			"Unable to find a healthy engine containing all images: %v%s", names, remedy)
	}
	return engines, refs, nil
}

func noSuchImage(name string) error {
	return state.Errorf(errdefs.ErrNotFound, "No such image: %s", name)
}

// Descendants returns the IDs of the named images and of all images built from them, on all
// engines.
func (im *Images) Descendants(names []string) map[string]bool {
	ids := map[string]bool{}
	for _, name := range names {
		m := im.Meaning(name)
		find := m.ref.find
		if m.named {
			find = m.on
		}
		for _, e := range im.cluster.Engines() {
			set := e.Images()
			if img := find(set); img != nil {
				addDescendants(set, img.ID, ids)
			}
		}
	}
	return ids
}

func addDescendants(set engine.ImageSet, root string, ids map[string]bool) {
	children := map[string][]string{}
	for _, img := range set.All {
		if img.ParentID != "" {
			children[img.ParentID] = append(children[img.ParentID], img.ID)
		}
	}
	seen := map[string]bool{} // on this engine; guards against an image that names itself as its parent
	for next := []string{root}; len(next) > 0; {
		id := next[len(next)-1]
		next = next[:len(next)-1]
		if !seen[id] {
			seen[id], ids[id] = true, true
			next = append(next, children[id]...)
		}
	}
}

// WithoutTag returns an image reference without its tag, if it has one.
func WithoutTag(image string) string {
	if i := strings.LastIndex(image, ":"); i > strings.LastIndex(image, "/") {
		return image[:i]
	}
	return image
}
