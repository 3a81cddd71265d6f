package images

import "context"

// Resolved is the image that a name means in the cluster: the one that `docker image inspect` shows.
type Resolved struct {
	// IDs has the image's ID for each image store and platform, the best first.
	IDs []string
	// Digest is that of the image's manifest or index in the name's repository. It is empty unless
	// the image is known to have been pulled from there, or pushed there.
	Digest string
	// Local is set if a user is known to have built, loaded, imported, committed or tagged the image,
	// and has not pushed it. A registry's image of that name is another one.
	Local bool
}

// Resolve returns the image that a name means now. Its error is of kind errdefs.ErrNotFound if no
// engine has one that counts.
func (im *Images) Resolve(ctx context.Context, name string) (Resolved, error) {
	ref := parseImageRef(name)
	var r Resolved
	for _, image := range im.accepted(ref) {
		r.IDs = append(r.IDs, image.ID)
	}
	if len(r.IDs) == 0 {
		return r, noSuchImage(name)
	}
	for _, h := range im.trusted(im.holders(ref)) {
		digests := ref.registryDigests(h.image)
		if len(digests) > 0 && (!idIsManifest(h.image) || im.origins.inRegistry(ctx, ref, h)) {
			r.Digest = digests[0]
		}
	}
	r.Local = r.Digest == ""
	return r, nil
}
