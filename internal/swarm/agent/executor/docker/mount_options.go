package docker

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"
	"github.com/moby/moby/client/pkg/versions"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// applyMountOptions carries out or refuses the options that an older engine would ignore. It modifies mounts, so that
// no engine creates a directory that has had data.
func (e *Executor) applyMountOptions(ctx context.Context, t *swarmv1.Task, mounts []mount.Mount) error {
	for i, m := range mounts {
		source := path.Clean(m.Source)
		_, isNew := extension.NotesOf(t).NewPaths.Of(source)
		creates := m.BindOptions != nil && m.BindOptions.CreateMountpoint
		hasSubpath := m.VolumeOptions != nil && m.VolumeOptions.Subpath != ""
		if !creates && !isNew && !hasSubpath {
			continue
		}
		ping, err := e.engine.api().Ping(ctx, client.PingOptions{})
		switch token, _ := extension.NotesOf(t).Homes.Of(source); {
		case err != nil:
			return engineError(ctx, err)
		case hasSubpath && versions.LessThan(ping.APIVersion, "1.45"):
			return extension.VolumeRefusedError(m.Source, "a mount of its subpath "+m.VolumeOptions.Subpath+
				" needs Docker Engine 26 or later; upgrade this node's engine, or mount the whole volume")
		case creates && token != "":
			mounts[i].BindOptions = new(*m.BindOptions)
			mounts[i].BindOptions.CreateMountpoint = false
		case isNew, creates && versions.LessThan(ping.APIVersion, "1.42"):
			if data, err := e.machine.Directory(ctx, source); err != nil || data.Exists {
				continue // if skep does not see the engine's files, the engine reports a missing path
			}
			if err := createDirectory(source); err != nil {
				return fmt.Errorf("create the source of a bind mount: %w", err)
			}
		}
	}
	return nil
}

// createDirectory is like os.MkdirAll with an engine's mode, whatever the umask is.
func createDirectory(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := createDirectory(path.Dir(dir)); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil { // another task may create it too
		return err
	}
	return os.Chmod(dir, 0o755)
}
