package engine

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/distribution/reference"
)

// Image is an image as an engine listed it.
type Image struct {
	ID          string `json:"Id"`
	ParentID    string `json:"ParentId"`
	RepoTags    []string
	RepoDigests []string
	Created     int64 // seconds since the epoch
	Size        int64 // bytes
	Labels      map[string]string
	Raw         json.RawMessage `json:"-"`

	// IDIsManifest is set in containerd's store, where the ID is the digest of the image's manifest or index.
	// Otherwise it is that of the configuration.
	IDIsManifest bool `json:"-"`
	// Incomplete is set if containerd's store lacks blobs of the image, because a pull has skipped layers that
	// were unpacked already. The engine runs the image, but cannot export it. Created and Size are 0.
	Incomplete bool `json:"-"`
}

// DecodeImages decodes the entries of an engine's image list. containerdStore is that of its Identity.
func DecodeImages(entries []json.RawMessage, containerdStore bool) (ImageSet, error) {
	images, err := decodeAll(entries, func(i *Image, raw json.RawMessage) {
		i.Raw, i.IDIsManifest = raw, containerdStore
		shortenNames(i.RepoTags)
		shortenNames(i.RepoDigests)
		// The entry of an incomplete image has a digest without a repository, and the size of its manifest.
		if containerdStore && slices.Equal(i.RepoDigests, []string{i.ID}) {
			i.Incomplete, i.Size, i.RepoDigests = true, 0, i.digestsOfTags()
		}
	})
	return NewImageSet(images), err
}

// shortenNames rewrites names of Docker Hub as Docker Engine lists them. Podman lists them in full,
// as in docker.io/library/nginx:1.
func shortenNames(names []string) {
	for i, name := range names {
		if !strings.HasPrefix(name, "docker.io/") {
			continue
		}
		if parsed, err := reference.ParseNormalizedNamed(name); err == nil {
			names[i] = reference.FamiliarString(parsed)
		}
	}
}

// digestsOfTags returns the RepoDigests that containerd's store lists for a complete image.
func (i *Image) digestsOfTags() (digests []string) {
	for _, name := range i.RepoTags {
		repository, _, _ := strings.Cut(name, "@") // the store lists digests as tags, too
		if colon := strings.LastIndex(repository, ":"); colon > strings.LastIndex(repository, "/") {
			repository = repository[:colon]
		}
		if !strings.HasPrefix(name, "<none>") {
			digests = append(digests, repository+"@"+i.ID)
		}
	}
	slices.Sort(digests)
	return slices.Compact(digests)
}
