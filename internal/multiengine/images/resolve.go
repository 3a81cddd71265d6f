package images

import (
	"context"
	"slices"
)

// Resolved is the image that a name means in the cluster: the one that `docker image inspect` shows. It is zero if
// there is none.
type Resolved struct {
	// IDs has the image's ID for each image store and platform, the best first.
	IDs []string
	// Digest is that of the image's manifest or index in the name's repository. It is empty unless
	// the image is known to have been pulled from there, or pushed there.
	Digest string
	// Local is set if a user is known to have built, loaded, imported, committed or tagged the image,
	// and has not pushed it. A registry's image of that name is another one.
	Local bool
	// MayBePushed is set if only the registry can tell whether it has the image; see RecordPush. The
	// first ID is then the image's digest.
	MayBePushed bool
	// Doubt is that of [Meaning.Doubt].
	Doubt error
}

// Resolve returns the image that a name means now.
func (im *Images) Resolve(ctx context.Context, name string) Resolved {
	im.reread(ctx, im.cluster.TrustedEngines())
	im.Sync(ctx)
	waiting, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	_ = im.cluster.ConfirmSwarm(waiting) // without a leader, the caller cannot store the result either
	m := im.Meaning(name)
	return im.resolved(m, im.originOf(ctx, m))
}

// LastKnown is like Resolve, but waits for no engine.
func (im *Images) LastKnown(name string) Resolved {
	m := im.Meaning(name)
	return im.resolved(m, m.origin())
}

func (im *Images) resolved(m *Meaning, from origin) Resolved {
	r := Resolved{IDs: m.ids(), Digest: m.digest, Doubt: m.doubt}
	switch {
	case !m.named:
		r.Local = len(r.IDs) > 0 && r.Digest == "" // an ID
	case from == fromRegistry:
		r.Digest = m.pullDigest()
	case from == fromUser:
		mayBePushed := m.record.MayBePushed || m.record.Observed && slices.ContainsFunc(m.listed, m.ref.mayBePushed)
		// After a push of another tag, the registry has the image, but not under this name.
		r.Local, r.MayBePushed = true, mayBePushed && !im.hasPulledTag(m.ref, r.IDs[0])
	default:
		r.MayBePushed = true
	}
	return r
}
