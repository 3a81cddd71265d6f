package docker

import (
	"context"
	"fmt"
	"path"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/agent/executor/docker/taskfiles"
)

// writeFiles creates the files of a task, with the owners that its container will see, and returns their mounts.
func (e *Executor) writeFiles(
	ctx context.Context, t *swarmv1.Task, given []executor.File, userns container.UsernsMode,
) ([]mount.Mount, error) {
	if len(given) == 0 {
		return nil, nil
	}
	ids, err := e.ownersOf(ctx, userns)
	if err != nil {
		return nil, err
	}
	return e.files.Write(t, given, ids)
}

// ownersOf returns the mapping that the engine gives to a container.
func (e *Executor) ownersOf(ctx context.Context, userns container.UsernsMode) (taskfiles.Owners, error) {
	if userns.IsHost() {
		return taskfiles.Owners{}, nil
	}
	info, err := e.settings(ctx)
	if err != nil || !slices.Contains(info.SecurityOptions, "name=userns") {
		return taskfiles.Owners{}, err
	}
	// The API tells the IDs of root only by the name of the engine's directory.
	var uid, gid int
	dir := info.DockerRootDir
	if _, err := fmt.Sscanf(path.Base(dir), "%d.%d", &uid, &gid); err != nil {
		return taskfiles.Owners{}, errdefs.ErrFailedPrecondition.WithMessage(fmt.Sprintf("cannot set the owners of "+
			"secrets and configs: the engine has userns-remap, but its directory %s is not named UID.GID", dir))
	}
	return taskfiles.Remapped(uid, gid), nil
}

// labelFiles gives mounted files the SELinux label of the task's created container, if it has one. Otherwise
// the container could not open them.
//
// The engine does that only for Binds with the option Z. Those keep the noexec of /run, cannot have a colon in
// their target, and become an empty directory if their source is missing.
func (e *Executor) labelFiles(ctx context.Context, t *swarmv1.Task, mounted []mount.Mount) error {
	if len(mounted) == 0 {
		return nil
	}
	c, err := e.findAndKeep(ctx, t)
	if err != nil || c == nil || c.MountLabel == "" {
		return err
	}
	for _, m := range mounted {
		if err := taskfiles.SetSELinuxLabel(m.Source, c.MountLabel); err != nil {
			return fmt.Errorf("file %s: set the SELinux label %s: %w", m.Target, c.MountLabel, err)
		}
	}
	return nil
}
