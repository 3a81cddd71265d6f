package extension

import (
	"strings"

	"github.com/distribution/reference"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// ImageSet contains the images that container specs name. The zero value is empty.
type ImageSet struct {
	exact    map[string]bool // tags as engines show them, digests and IDs
	prefixes []string        // names that may be the beginning of an ID
}

// Add adds the image of a spec, by its name and by what that name was resolved to. spec may be nil.
func (s *ImageSet) Add(spec *swarmv1.ContainerSpec) {
	if s.exact == nil {
		s.exact = map[string]bool{}
	}
	image := spec.GetImage()
	resolved := spec.GetPullOptions().GetResolved()
	s.exact[resolved.GetDigest()] = true
	for _, id := range resolved.GetIds() {
		s.exact[id] = true
	}
	if hex := strings.TrimPrefix(image, "sha256:"); hex != "" && strings.Trim(hex, "0123456789abcdef") == "" {
		s.prefixes = append(s.prefixes, "sha256:"+hex)
	}
	name, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return
	}
	if digested, ok := name.(reference.Digested); ok {
		s.exact[digested.Digest().String()] = true
	}
	if tagged, ok := reference.TagNameOnly(name).(reference.Tagged); ok {
		s.exact[reference.FamiliarName(name)+":"+tagged.Tag()] = true
	}
}

// Contains reports whether a spec names the image with this reference: an ID, or an entry of an engine's
// RepoTags or RepoDigests. A digest matches in any repository.
func (s *ImageSet) Contains(ref string) bool {
	ref = ref[strings.LastIndexByte(ref, '@')+1:]
	for _, prefix := range s.prefixes {
		if strings.HasPrefix(ref, prefix) {
			return true
		}
	}
	return ref != "" && s.exact[ref]
}
