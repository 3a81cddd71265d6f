package images

import (
	"context"

	"github.com/skep/skep/internal/docker/engine"
)

// LocalOnly returns the engines that have an image which may be in no registry, so that
// its containers must run there. It returns nil if the image does not restrict the choice of
// engine. An image counts as local if it was requested by ID, or if the engines that have it
// did not pull or push it under its name. It is an error if those engines do not answer:
// pulling the image instead could yield a different one.
func (im *Images) LocalOnly(ctx context.Context, m *Meaning) ([]*engine.Engine, error) {
	if len(m.images) == 0 || m.inRegistry() {
		return nil, nil
	}
	holders := im.trustedFirst(holdersBy(im.cluster.Answering(), m.on))
	if len(holders) == 0 {
		if m.pullDigest() != "" && !m.record.isLocal() {
			return nil, nil // only a pull can show whether a registry has it
		}
		return nil, im.unreachable(m)
	}
	everywhere := true
	for _, e := range im.cluster.Engines() {
		img := m.ref.find(e.Images())
		everywhere = everywhere && (inventoryID(e) == "" || e.Answers() && m.is(img))
	}
	if everywhere {
		return nil, nil
	}
	if m.named && im.originOf(ctx, m) == fromRegistry {
		return nil, nil
	}
	// Containers go where the user has put the name, as long as such an engine answers.
	if named := holdersBy(im.cluster.Answering(), m.underName); len(named) > 0 {
		return enginesOf(im.trustedFirst(named)), nil
	}
	return enginesOf(holders), nil
}

// CheckReachable returns an error if the meant image may be in no registry, and none of its engines answers.
func (im *Images) CheckReachable(m *Meaning) error {
	if !m.named || m.inRegistry() || len(holdersBy(im.cluster.Answering(), m.on)) > 0 {
		return nil
	}
	return im.unreachable(m)
}

// inRegistry reports whether the image is known to have been in the repository of its name.
func (m *Meaning) inRegistry() bool { return m.digest != "" || m.record.Pulled && !m.record.Observed }

// pullDigest returns the digest under which a registry may have the image, or "".
func (m *Meaning) pullDigest() string {
	if m.digest != "" {
		return m.digest
	}
	for _, img := range m.listed {
		if img.IDIsManifest {
			return img.ID
		}
	}
	return ""
}

// isLocal reports whether a user has built, loaded, imported, committed or tagged the image.
func (r nameRecord) isLocal() bool { return r.Name != "" && !r.Pulled }
