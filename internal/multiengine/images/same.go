package images

import (
	"slices"
	"strconv"
	"strings"

	"github.com/skep/skep/internal/docker/engine"
)

// Engines identify an image by the digest of its configuration or, with containerd's image
// store, by the digest of its manifest. In a cluster with both kinds of engines, the same image
// therefore has two IDs. Two IDs are recognized as the same image if both have the manifest's
// digest in a registry or, for an image that was never in a registry, the same tag and creation
// time. Images without a name cannot be matched.

// hasDigest reports whether an image has this digest in any repository.
func hasDigest(img *engine.Image, digest string) bool {
	return slices.ContainsFunc(img.RepoDigests, func(d string) bool { return strings.HasSuffix(d, "@"+digest) })
}

// sharesDigest reports whether a and b are one image of a registry, possibly for different platforms.
func sharesDigest(a, b *engine.Image) bool {
	return slices.ContainsFunc(a.RepoDigests, func(d string) bool {
		_, digest, _ := strings.Cut(d, "@")
		return strings.HasPrefix(digest, "sha256:") && hasDigest(b, digest)
	})
}

// matchKeys returns the keys by which the same image is recognized under its other ID.
func matchKeys(img *engine.Image) (keys []string) {
	for _, d := range img.RepoDigests {
		if _, digest, ok := strings.Cut(d, "@"); ok {
			keys = append(keys, digest)
		}
	}
	for _, tag := range img.RepoTags {
		// Reproducible builds set no creation time that would distinguish images.
		if img.Created > 0 && !strings.HasPrefix(tag, "<none>") {
			keys = append(keys, tag+" "+strconv.FormatInt(img.Created, 10))
		}
	}
	return keys
}

// matchKeys is like the function, for the tags that are listed.
func (i *mergedImage) matchKeys() []string {
	return matchKeys(&engine.Image{RepoTags: i.tags, RepoDigests: i.RepoDigests, Created: i.Created})
}

// sameImage reports whether a and b are the same image, possibly with different IDs.
func sameImage(a, b *engine.Image) bool {
	if a.ID == b.ID {
		return true
	}
	if a.IDIsManifest == b.IDIsManifest {
		return false
	}
	keys := matchKeys(a)
	return slices.ContainsFunc(matchKeys(b), func(key string) bool { return slices.Contains(keys, key) })
}

// joinSameImages merges the two entries of an image that has two IDs. The result has the ID of
// the configuration.
func joinSameImages(merged []*mergedImage) []*mergedImage {
	isManifest := func(m *mergedImage) bool { return m.IDIsManifest }
	if !slices.ContainsFunc(merged, isManifest) {
		return merged
	}
	byKey := map[string]*mergedImage{}
	for _, m := range merged {
		if isManifest(m) {
			continue
		}
		for _, key := range m.matchKeys() {
			if byKey[key] == nil {
				byKey[key] = m
			}
		}
	}
	return slices.DeleteFunc(merged, func(m *mergedImage) bool {
		if !isManifest(m) {
			return false
		}
		for _, key := range m.matchKeys() {
			if twin := byKey[key]; twin != nil {
				twin.tags, twin.digests = addNames(twin.tags, m.tags), addNames(twin.digests, m.digests)
				twin.leaf = twin.leaf || m.leaf
				twin.otherIDs = append(twin.otherIDs, m.ID)
				return true
			}
		}
		return false
	})
}

// findOnAllStores returns the engines that have an image, under either ID, and the reference to
// send to each: the name as given, or the image's ID on that engine.
func (im *Images) findOnAllStores(name string) (engines []*engine.Engine, refs map[*engine.Engine]string, err error) {
	found, ref, err := im.findImage(name)
	if err != nil {
		return nil, nil, err
	}
	refs = map[*engine.Engine]string{}
	for _, h := range found {
		engines, refs[h.Engine] = append(engines, h.Engine), ref
	}
	if image := found[0].image; ref == image.ID && im.cluster.Trusted(found[0].Engine) {
		for _, e := range im.cluster.Answering() {
			if refs[e] != "" {
				continue
			}
			if i := slices.IndexFunc(e.Images().All, func(i *engine.Image) bool { return sameImage(i, image) }); i >= 0 {
				engines, refs[e] = append(engines, e), e.Images().All[i].ID
			}
		}
	}
	return engines, refs, nil
}
