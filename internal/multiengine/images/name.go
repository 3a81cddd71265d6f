package images

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/state"
)

// LabelImage is on containers that were created by an ID or a digest in place of a name. It has the
// name, the ID of its image in the cluster, and the reference that the engine got, separated by spaces.
const LabelImage = "skep.image"

// Label returns the value of LabelImage for a container that is created with this reference, or "".
func (m *Meaning) Label(sent string) string {
	if !m.named || sent == m.ref.given {
		return ""
	}
	return m.ref.given + " " + m.images[0].ID + " " + sent
}

// Requested returns the name and the ID in a container's LabelImage. They are empty if it has none of
// its own: an image that is committed from a container has its labels.
func Requested(c *engine.Container) (name, id string) {
	name, rest, _ := strings.Cut(c.Labels.Get(LabelImage), " ")
	id, sent, _ := strings.Cut(rest, " ")
	if sent == "" || sent != c.Image {
		return "", ""
	}
	return name, id
}

// Names finds the image names to show for containers. Images that skep copies to an engine
// have no name there, so the engine shows an ID where clients expect the name they gave.
type Names struct {
	images *Images
	names  map[string]string // by image ID
	known  map[string]knownName
}

type knownName struct {
	ref    imageRef
	record nameRecord
}

// Names returns a lookup of image names for containers, which is for a single response.
func (im *Images) Names() Names { return Names{images: im, known: map[string]knownName{}} }

// name returns the name that was asked for, or else one that other engines have for the container's
// image, or "" if the container's own engine shows the right one.
func (s *Names) name(found *state.Container) string {
	if name, _ := Requested(found.Container); name != "" {
		return name
	}
	if !strings.HasPrefix(found.Image, "sha256:") {
		return ""
	}
	if own := found.Engine.Images().ByID(found.ImageID); own != nil && shortTag(own.RepoTags) != "" {
		return ""
	}
	name, known := s.names[found.ImageID]
	if !known {
		name = s.images.tagOf(found.ImageID)
		if s.names == nil {
			s.names = map[string]string{}
		}
		s.names[found.ImageID] = name
	}
	return name
}

// tagOf returns a name of the image with this ID, or "". In a swarm, it must be an accepted one.
func (im *Images) tagOf(id string) string {
	for _, e := range im.cluster.Answering() {
		img := e.Images().ByID(id)
		if img == nil {
			continue
		}
		tag := shortTag(img.RepoTags)
		if tag != "" && (im.cluster.Trusted(e) || containsID(im.Meaning(tag).images, id)) {
			return tag
		}
	}
	return ""
}

// shortTag returns an image's first tag without ":latest", or "" if it has none.
func shortTag(tags []string) string {
	if len(tags) == 0 || strings.HasPrefix(tags[0], "<none>") {
		return ""
	}
	return strings.TrimSuffix(tags[0], ":latest")
}

// hasLostName reports whether the name that a container was created with has been given to another image since.
func (s *Names) hasLostName(found *state.Container) bool {
	requested, original := Requested(found.Container)
	name := s.lookUp(cmp.Or(requested, found.Image))
	if requested != "" {
		return name.record.Name != "" && !containsID(name.record.Images, original)
	}
	own := name.ref.byName(found.Engine.Images())
	return own != nil && own.ID != found.ImageID || slices.Contains(name.record.Stale, found.ImageID)
}

// lookUp returns what is known about a name, which is zero for an ID or a digest.
func (s *Names) lookUp(name string) knownName {
	known, ok := s.known[name]
	if !ok && !strings.HasPrefix(name, "sha256:") && !strings.Contains(name, "@") {
		known.ref = parseImageRef(name)
		known.record = s.images.recordOf(known.ref)
		s.known[name] = known
	}
	return known
}

// SetInListEntry sets the image name in a container's list entry. Like an engine, it gives the image's ID in place of a
// name that means another image by now.
func (s *Names) SetInListEntry(entry []byte, found *state.Container) []byte {
	name := s.name(found)
	if found.ImageID != "" && s.hasLostName(found) {
		name = found.ImageID
	}
	if name == "" {
		return entry
	}
	const key = `"Image":`
	return bytes.Replace(entry, rawjson.AppendString([]byte(key), found.Image), rawjson.AppendString([]byte(key), name), 1)
}

// SetInInspect sets the image name in a container's inspect output.
func (s *Names) SetInInspect(body []byte, found *state.Container) ([]byte, error) {
	name := s.name(found)
	if name == "" {
		return body, nil
	}
	o, err := rawjson.ParseObject(body)
	if err != nil {
		return nil, err
	}
	config, err := o.Object("Config")
	if err != nil {
		return nil, err
	}
	rawjson.Must(config.Set("Image", name))
	rawjson.Must(o.Set("Config", config))
	return o.Bytes(), nil
}
