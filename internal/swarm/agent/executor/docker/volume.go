package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/volume"
	"github.com/moby/moby/client"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/volumespec"
	"github.com/skep/skep/internal/swarm/agent/localdata"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// resolveVolumes returns a copy of mounts with the volumes that a task must get. It fails if the engine
// would give the task an empty volume in place of its data, or ignore its driver options.
func (e *Executor) resolveVolumes(ctx context.Context, t *swarmv1.Task, mounts []mount.Mount) ([]mount.Mount, error) {
	if err := e.checkHomes(ctx, t); err != nil {
		return nil, err
	}
	mounts = slices.Clone(mounts)
	for i, m := range mounts {
		if m.Type != mount.TypeVolume || m.Source == "" {
			continue
		}
		name, err := e.volumeFor(ctx, m)
		if err != nil {
			return nil, err
		}
		if name != m.Source {
			e.log.Info("a volume exists with other driver options; the task mounts a substitute",
				"task", t.GetId(), "volume", m.Source, "substitute", name)
		}
		mounts[i].Source = name
	}
	return mounts, nil
}

// checkHomes returns an error unless this node has the data that the managers have sent a task to.
func (e *Executor) checkHomes(ctx context.Context, t *swarmv1.Task) error {
	notes := extension.NotesOf(t)
	for _, m := range localvolume.WithAnonymous(t) {
		name := path.Clean(m.GetSource())
		token, _ := notes.Homes.Of(name)
		if token == "" && !slices.Contains(strings.Split(notes.ExistingVolumes, ","), name) {
			continue
		}
		data, err := e.examine(ctx, name)
		switch {
		case errors.Is(err, localdata.ErrHidden):
			if token != "" {
				e.log.Error("cannot check the token of a volume; the task uses it by its name", "volume", name, "err", err)
			}
		case errdefs.IsUnavailable(err):
			return err
		case err != nil:
			return extension.VolumeRefusedError(name, err.Error())
		case !data.Exists, token != "" && data.Token != token:
			return extension.VolumeRefusedError(name, "it had data on this node and is gone or was replaced; "+
				"mount its disk, or see skep volume ls for the other ways out")
		}
		if err := e.checkDevice(ctx, name, m.GetVolumeOptions().GetDriverConfig().GetOptions()["device"]); err != nil {
			return err
		}
	}
	return nil
}

// checkDevice returns an error if a substitute would mount an empty directory in place of a volume that has a home.
// The token covers only the directory of the original.
func (e *Executor) checkDevice(ctx context.Context, name, device string) error {
	if !path.IsAbs(device) {
		return nil
	}
	original, err := e.findVolume(ctx, name)
	if original == nil || path.Clean(original.Options["device"]) == path.Clean(device) {
		return err
	}
	data, err := e.machine.Directory(ctx, device)
	switch {
	case errors.Is(err, localdata.ErrHidden):
		return nil
	case data.Empty:
		return extension.VolumeRefusedError(name, "its device has changed, and the new one is empty or missing; "+
			"mount its disk, or copy the data there, or start without data under another volume name")
	}
	return err
}

// examine describes a volume or a directory, without creating it.
func (e *Executor) examine(ctx context.Context, name string) (localdata.Data, error) {
	if localvolume.IsDirectory(name) {
		return e.machine.Directory(ctx, name)
	}
	found, err := e.findVolume(ctx, name)
	if found == nil {
		return localdata.Data{}, err
	}
	return e.machine.Volume(ctx, found)
}

// volumeFor returns the name of a volume that has the driver and options of a mount.
//
// An existing volume is never changed or removed: containers of earlier tasks refer to it, and a rollback
// needs it again. If no data is left behind, the task gets a substitute, which the engine creates with the
// container. Its name depends on the options, so that tasks with the same options still share a volume.
func (e *Executor) volumeFor(ctx context.Context, m mount.Mount) (string, error) {
	if m.VolumeOptions == nil || m.VolumeOptions.DriverConfig == nil {
		return m.Source, nil
	}
	want := volumespec.Driver(*m.VolumeOptions.DriverConfig)
	if want.Name == "" && len(want.Options) == 0 {
		return m.Source, nil
	}
	substitute := want.Substitute(m.Source)
	if want.OnlyMounts() && want.Options["type"] == "tmpfs" {
		// Running tasks have their files in the substitute, even if the original has been removed since.
		inUse, err := e.findVolume(ctx, substitute)
		if err != nil || inUse != nil {
			return substitute, err
		}
	}
	existing, err := e.ensureVolume(ctx, m)
	if err != nil {
		return "", err
	}
	have := volumespec.Driver{Name: existing.Driver, Options: existing.Options}
	mismatch := want.Mismatch(have)
	if mismatch == "" {
		return m.Source, nil
	}
	hasNoData := have.OnlyMounts() || (have.IsPlain() && isEmptyDir(existing.Mountpoint))
	if hasNoData && want.OnlyMounts() {
		return substitute, nil
	}
	return "", extension.VolumeRefusedError(m.Source, fmt.Sprintf("it exists on this node with %s; "+
		"use another volume name, or save its data and remove it and the containers that use it", mismatch))
}

// ensureVolume returns the volume of a mount, and creates it if there is none. If two tasks with different
// options do that at once, the engine returns the same volume to both.
func (e *Executor) ensureVolume(ctx context.Context, m mount.Mount) (*volume.Volume, error) {
	existing, err := e.findVolume(ctx, m.Source)
	if err != nil || existing != nil {
		return existing, err
	}
	driver := m.VolumeOptions.DriverConfig
	created, err := e.engine.api().VolumeCreate(ctx, client.VolumeCreateOptions{
		Name: m.Source, Driver: driver.Name, DriverOpts: driver.Options, Labels: m.VolumeOptions.Labels,
	})
	err = engineError(ctx, err)
	if errdefs.IsNotFound(err) { // of a plugin; callers take this kind for a missing image
		return nil, errors.New(err.Error())
	}
	return &created.Volume, err
}

// findVolume returns a volume, or nil if there is none.
func (e *Executor) findVolume(ctx context.Context, name string) (*volume.Volume, error) {
	found, err := e.engine.api().VolumeInspect(ctx, name, client.VolumeInspectOptions{})
	if errdefs.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, engineError(ctx, err)
	}
	return &found.Volume, nil
}

// isEmptyDir reports whether a directory can be read and has no entries.
func isEmptyDir(path string) bool {
	dir, err := os.Open(path)
	if err != nil {
		return false
	}
	defer dir.Close()
	_, err = dir.Readdirnames(1)
	return errors.Is(err, io.EOF)
}

// removeSubstitutes removes the substitutes that a removed container had, unless others still use them.
func (e *Executor) removeSubstitutes(ctx context.Context, mounts []container.MountPoint) {
	for _, m := range mounts {
		if volumespec.Original(m.Name) == "" {
			continue
		}
		_, err := e.engine.api().VolumeRemove(ctx, m.Name, client.VolumeRemoveOptions{})
		if err != nil && !errdefs.IsConflict(err) && !errdefs.IsNotFound(err) {
			e.log.Warn("cannot remove an unused volume; remove it with docker volume rm", "volume", m.Name, "err", err)
		}
	}
}
