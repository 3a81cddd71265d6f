package images

import (
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/state"
)

// ownHolder returns the engine that the manager acts as, if it has an image under a name. Otherwise it is empty.
func (im *Images) ownHolder(ref imageRef) []imageHolder {
	notOwn := func(h imageHolder) bool { return !im.cluster.ActsAsOwn(h.Engine) }
	return slices.DeleteFunc(holdersBy(im.cluster.Engines(), ref.byName), notOwn)
}

// meaningToRemove returns the image that a reference means in a removal. With RunHere, that is this machine's image
// of a name, and superseded reports whether the name means another one in the swarm.
func (im *Images) meaningToRemove(name string) (m *Meaning, superseded bool) {
	m = im.Meaning(name)
	own := im.ownHolder(m.ref)
	if len(own) == 0 || !m.named || m.is(own[0].image) {
		return m, false
	}
	named := holdersBy(im.cluster.TrustedEngines(), m.ref.byName)
	return im.describe(&Meaning{ref: m.ref, named: true, images: imagesOf(own)}, named), true
}

// withoutOthersImages drops the engines that have another image under a name than this machine, if the manager has
// RunHere. Equal images stay in, because a pull, load or tag on the manager has put them there. It returns an error
// if only other nodes have the name.
func (im *Images) withoutOthersImages(m *Meaning, engines []*engine.Engine) ([]*engine.Engine, error) {
	named := holdersBy(engines, m.ref.byName)
	if !im.cluster.Config.RunHere || len(named) == 0 || strings.Contains(m.ref.given, "@") {
		return engines, nil
	}
	if len(im.ownHolder(m.ref)) == 0 {
		return nil, state.Errorf(errdefs.ErrNotFound, "No such image: %s on this machine; to remove that of node %s, "+
			"give its ID %.12s", m.ref.given, named[0].Name(), strings.TrimPrefix(named[0].image.ID, "sha256:"))
	}
	return enginesOf(holdersBy(engines, m.underName)), nil
}
