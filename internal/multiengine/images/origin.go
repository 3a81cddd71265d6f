package images

import (
	"context"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/fanout"
)

// origin says where the image of a name is from.
type origin int

const (
	unknownOrigin origin = iota // only in containerd's store, which lists a digest for each image
	fromUser                    // built, loaded, imported, committed or tagged
	fromRegistry                // pulled from the name's repository, or pushed there
)

// origin returns what the record and the lists of engines show.
func (m *Meaning) origin() origin {
	switch {
	case m.record.isLocal() && m.digest == m.record.Digest: // a new digest is the trace of a push
		return fromUser
	case m.inRegistry():
		return fromRegistry
	}
	return unknownOrigin
}

// originOf is like [Meaning.origin], but asks an engine if that is unknown.
func (im *Images) originOf(ctx context.Context, m *Meaning) origin {
	if known := m.origin(); known != unknownOrigin {
		return known
	}
	if holders := im.trusted(holdersBy(im.cluster.Answering(), m.underName)); len(holders) > 0 {
		return askOrigin(ctx, m.ref, holders[0])
	}
	return unknownOrigin
}

// askOrigin returns what an engine says about its image. With containerd's store, engines know that since API 1.53.
func askOrigin(ctx context.Context, ref imageRef, h imageHolder) origin {
	switch id := h.Identity(); {
	case ref.provenDigest(h.image) != "", h.image.Incomplete: // only a pull skips layers
		return fromRegistry
	case !h.image.IDIsManifest:
		return fromUser
	case id == nil || id.API.Less(apiversion.Version{Major: 1, Minor: 53}):
		return unknownOrigin
	}
	ctx, cancel := context.WithTimeout(ctx, fanout.AnswerTimeout)
	defer cancel()
	type entry struct{ Repository string }
	var image struct{ Identity struct{ Pull []entry } }
	// Unversioned, because the API version that skep uses by default lacks this field.
	inspect := engine.Request{Method: http.MethodGet, Path: "/images/" + h.image.ID + "/json", Unversioned: true}
	if h.Call(ctx, inspect, nil, &image) != nil {
		return unknownOrigin
	}
	for _, pull := range image.Identity.Pull {
		if withoutPort(parseImageRef(pull.Repository).repository()) == withoutPort(ref.repository()) {
			return fromRegistry
		}
	}
	if len(image.Identity.Pull) == 0 { // each pull and push leaves an entry
		return fromUser
	}
	return unknownOrigin
}

// noteOrigin adds to the record what changes on engines show about its image, and reports whether that is new.
func (m *Meaning) noteOrigin(changes []nameChange) bool {
	rec, before, pulled := &m.record, m.record, false
	for _, c := range changes {
		switch img := m.underName(c.engine.Images()); {
		case img == nil:
		case c.isEvent():
			pulled = c.kind == registryEvent && (img.IDIsManifest || m.digest != "")
		case c.kind == built && rec.Observed:
			rec.Observed, rec.MayBePushed = false, m.ref.mayBePushed(img)
			rec.Pulled = m.ref.provenDigest(img) != "" && !c.hadDigest
			m.images, m.listed = rec.Images, nil // an image of the same second in the other store is another build
		}
	}
	if pulled {
		rec.Observed, rec.Pulled = false, true
	}
	return rec.Observed != before.Observed || rec.Pulled != before.Pulled
}

// RecordPush records that the registry has an image, if the name still means that. The name then follows the registry.
func (im *Images) RecordPush(ctx context.Context, name, id string) error {
	m := im.Meaning(name)
	if m.doubt != nil || !containsID(m.images, id) || m.record.Pulled && m.inRegistry() {
		return nil
	}
	holders := enginesOf(holdersBy(im.cluster.Engines(), m.underName))
	return im.record(ctx, nameRecord{Name: name, Images: m.images, Pulled: true}, holders, nil)
}

// hasPulledTag reports whether an image was pulled or pushed under any tag in the repository of a name.
func (im *Images) hasPulledTag(ref imageRef, id string) bool {
	return slices.ContainsFunc(im.allRecords(), func(rec nameRecord) bool {
		return rec.Pulled && !rec.Observed && WithoutTag(rec.Name) == ref.repository() && containsID(rec.Images, id)
	})
}

// provenDigest returns the digest that an image has in the repository of r, or "". An ID that is a
// manifest's digest is listed as one, too, but does not mean that a registry has the image.
func (r imageRef) provenDigest(img *engine.Image) string {
	if img.IDIsManifest {
		return ""
	}
	for _, d := range img.RepoDigests {
		if repository, digest, _ := strings.Cut(d, "@"); repository == r.repository() {
			return digest
		}
	}
	return ""
}

// repository returns the name without tag and digest, or "" if the reference is not a valid
// name.
func (r imageRef) repository() string {
	name, _, _ := strings.Cut(r.familiar, "@")
	return WithoutTag(name)
}

var registryPort = regexp.MustCompile(`^([^/]+):[0-9]+/`)

// withoutPort removes the registry's port. Engines that report an image's origin omit it too.
func withoutPort(repository string) string { return registryPort.ReplaceAllString(repository, "$1/") }

// mayBePushed reports whether a build under this name can be in a registry without a trace on its engine. Names
// without a slash are those of Docker Hub's official images.
func (r imageRef) mayBePushed(img *engine.Image) bool {
	return img.IDIsManifest && strings.Contains(r.familiar, "/")
}
