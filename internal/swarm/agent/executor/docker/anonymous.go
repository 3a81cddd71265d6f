package docker

import (
	"cmp"
	"context"
	"path"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// nameAnonymous modifies mounts, so that the anonymous volumes of a task and of its image are those of its replica.
// The notes give only names: their targets come from another node, which must not choose what is mounted here.
func (e *Executor) nameAnonymous(
	ctx context.Context, t *swarmv1.Task, imageRef string, mounts []mount.Mount,
) ([]mount.Mount, error) {
	image, err := e.inspectImage(ctx, imageRef)
	if image == nil {
		return nil, cmp.Or(err, errdefs.ErrNotFound.WithMessage("No such image: "+imageRef))
	}
	if image.Config != nil {
		for declared := range image.Config.Volumes {
			target := path.Clean("/" + declared)
			if !slices.ContainsFunc(mounts, func(m mount.Mount) bool { return path.Clean(m.Target) == target }) {
				mounts = append(mounts, mount.Mount{Type: mount.TypeVolume, Target: target})
			}
		}
	}
	names, unnamed := extension.NotesOf(t).Anonymous, map[string]string{}
	for i, m := range mounts {
		if target := path.Clean(m.Target); m.Source == "" && !localvolume.IsCovered(t.GetSpec(), target) {
			name, _ := names.Of(target)
			mounts[i].Source = cmp.Or(name, localvolume.AnonymousName(t, target))
			if name == "" {
				unnamed[target] = ""
			}
		}
	}
	if len(unnamed) > 0 && extension.NotesOf(t).AwayFromHome {
		return nil, &executor.NewVolumesError{Volumes: unnamed}
	}
	// A volume that is no longer declared still has its home here, and would count as vanished after a give-up.
	for target, name := range names.All {
		isMounted := slices.ContainsFunc(mounts, func(m mount.Mount) bool { return m.Source == name })
		if err == nil && !isMounted && !localvolume.IsCovered(t.GetSpec(), target) {
			_, err = e.engine.api().VolumeCreate(ctx, client.VolumeCreateOptions{Name: name})
		}
	}
	return mounts, engineError(ctx, err)
}

// anonymousVolumes returns ContainerStatus.AnonymousVolumes. A service may get the label skep.compose at any time.
func anonymousVolumes(t *swarmv1.Task, c *container.InspectResponse) map[string]string {
	names := map[string]string{}
	for _, m := range c.Mounts {
		target := path.Clean("/" + m.Destination)
		isAnonymous := localvolume.IsEngineName(m.Name) || m.Name == localvolume.AnonymousName(t, target)
		if isAnonymous && !localvolume.IsCovered(t.GetSpec(), target) {
			names[target] = m.Name
		}
	}
	return names
}
