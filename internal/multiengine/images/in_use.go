package images

import (
	"context"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/state"
)

// CheckUnused returns a conflict if removing a reference would delete an image that a container uses. Engines
// cannot decide that: the container may run a copy without the name, on another node. An ID of several names is a
// conflict, too.
func (im *Images) CheckUnused(ctx context.Context, name string) error {
	m, _ := im.meaningToRemove(name)
	byID := !m.named && !strings.Contains(name, "@")
	if !byID && im.hasOtherTag(m) {
		return nil // only the name is removed
	}
	// An engine with these names would refuse, but the others would remove their copies.
	if byID && slices.ContainsFunc(holdersBy(im.cluster.Answering(), m.on), hasSeveralTags) {
		return state.Errorf(errdefs.ErrConflict,
			"conflict: unable to delete %.12s (must be forced) - image is referenced in multiple repositories",
			strings.TrimPrefix(name, "sha256:"))
	}
	containers, silent := im.cluster.ConfirmUse(ctx, im.cluster.Engines())
	silent = slices.DeleteFunc(silent, func(e *engine.Engine) bool {
		isMeant := func(img *engine.Image) bool { return im.isOrCopies(m, e, img.ID) }
		return !slices.ContainsFunc(e.Images().All, isMeant)
	})
	if len(silent) > 0 {
		return state.Errorf(errdefs.ErrConflict, "conflict: unable to remove %s (must be forced) - "+
			"node %s does not answer, and its containers may use the image", name, silent[0].Name())
	}
	for _, c := range containers {
		if c.Engine.Answers() && im.isOrCopies(m, c.Engine, c.ImageID) {
			return inUseError(name, byID, c.Engine, c.Container)
		}
	}
	return nil
}

func hasSeveralTags(h imageHolder) bool {
	isDigest := func(name string) bool { return strings.Contains(name, "@") }
	return len(slices.DeleteFunc(slices.Clone(h.image.RepoTags), isDigest)) > 1
}

// hasOtherTag reports whether an engine has the meant image under a tag other than the reference.
func (im *Images) hasOtherTag(m *Meaning) bool {
	isOther := func(tag string) bool {
		return tag != m.ref.familiar && !strings.HasPrefix(tag, "<none>") && !strings.Contains(tag, "@")
	}
	return slices.ContainsFunc(holdersBy(im.cluster.Answering(), m.on), func(h imageHolder) bool {
		return slices.ContainsFunc(h.image.RepoTags, isOther)
	})
}

// isOrCopies reports whether an engine's image is the meant one, or a copy of it that has got another ID.
func (im *Images) isOrCopies(m *Meaning, e *engine.Engine, id string) bool {
	isCopy := func(image acceptedImage) bool { return im.copies.isCopy(e, id, image.ID) }
	return id != "" && (m.is(e.Images().ByID(id)) || slices.ContainsFunc(m.images, isCopy))
}

// inUseError returns the error of an engine for an image that is in use, with the container's node.
func inUseError(name string, byID bool, e *engine.Engine, c *engine.Container) error {
	if !byID {
		return state.Errorf(errdefs.ErrConflict, "conflict: unable to remove repository reference %q (must force) - "+
			"container %.12s on node %s is using its referenced image %.12s",
			name, c.ID, e.Name(), strings.TrimPrefix(c.ImageID, "sha256:"))
	}
	force, status := "must be forced", "stopped"
	if c.State.Running {
		force, status = "cannot be forced", "running"
	}
	return state.Errorf(errdefs.ErrConflict,
		"conflict: unable to delete %.12s (%s) - image is being used by %s container %.12s on node %s",
		strings.TrimPrefix(name, "sha256:"), force, status, c.ID, e.Name())
}

// containerCounts has the numbers of containers by the IDs of their images. It is nil if they are not counted.
type containerCounts map[string]int

// countContainers counts the containers of the engines in a list of images. Engines do that since API 1.51, but each
// only for itself, and their lists are not read again when containers change.
func (im *Images) countContainers(ctx context.Context, o ListOptions) containerCounts {
	if o.Version.Less(apiversion.Version{Major: 1, Minor: 51}) {
		return nil
	}
	counts := containerCounts{}
	for _, c := range im.cluster.AllContainers(ctx, im.listedEngines(o)...) {
		counts[c.ImageID]++
	}
	return counts
}

// of returns the number of an image's containers, or -1 if they are not counted.
func (c containerCounts) of(img *mergedImage) int {
	if c == nil {
		return -1
	}
	n := c[img.ID]
	for _, id := range img.otherIDs {
		n += c[id]
	}
	return n
}

// withContainers returns an image's list entry with a number of containers.
func withContainers(entry []byte, n int) []byte {
	o, err := rawjson.ParseObject(entry)
	if err != nil { // a duplicate key
		return entry
	}
	rawjson.Must(o.Set("Containers", n))
	return o.Bytes()
}
