// Package preflight finds out whether a created container can start, without starting it.
//
// An engine checks much only at the start: mounts, the user, the command and the log options. The package
// reads the image's files through the engine's archive API, and lets the engine try each mount alone in a
// probe: a container that is never started. It runs nothing from the image and writes to no volume.
//
// A false refusal would block a good release, so every check that cannot be sure passes.
package preflight

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lib/randomid"
)

const (
	// checkTimeout limits all checks of a container. Linux gives up on a silent NFS server after three
	// minutes, and that wait costs nothing while the old container runs.
	checkTimeout = 4 * time.Minute
	// probeTimeout limits the creation of a probe, and its removal.
	probeTimeout = 30 * time.Second
)

// Check checks one container.
type Check struct {
	Engine *client.Client
	// Container has been created and never started.
	Container *container.InspectResponse
	// Predecessor is the container that it replaces, or nil if this engine does not have that.
	Predecessor *container.InspectResponse
	// ProbeLabels are the labels of probes, by which the caller removes those that a crash has left.
	ProbeLabels map[string]string
	Cache       *Cache // may be nil
	Logger      *slog.Logger
}

// refusal is a reason why a container cannot start. All other errors of a check mean that it has no result.
type refusal string

func (r refusal) Error() string { return string(r) }

func refuse(format string, args ...any) error { return refusal(fmt.Sprintf(format, args...)) }

// Run returns why the container cannot start, or nil if no reason is known.
func (c Check) Run(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	err := errors.Join(c.checkLogs(limited), c.withImage(limited, func(image *rootFS) error {
		// The mounts come first: they tell the other checks which files of the image are covered.
		return errors.Join(c.checkMounts(limited, image), c.checkUser(limited, image), c.checkCommand(limited, image))
	}))
	var reason refusal
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.As(err, &reason):
		return reason
	case err != nil:
		c.Logger.Info("a container could not be checked completely before its start",
			"container", c.Container.Name, "err", err)
	}
	return nil
}

// withImage calls f with the files of the container's image.
//
// The container itself serves only if it has no mounts. To answer, the engine would mount all of them,
// including volumes that bear only one user, and create the mount points of nested ones in live data.
func (c Check) withImage(ctx context.Context, f func(*rootFS) error) error {
	var id string // stays empty if the cache has everything
	open := sync.OnceValues(func() (_ string, err error) {
		if id = c.Container.ID; len(c.Container.Mounts) > 0 {
			id, err = c.createProbe(ctx, nil)
		}
		return id, err
	})
	key := imageKey{c.Container.Image, c.Container.Config.WorkingDir}
	image := newRootFS(c.Engine, open, c.Cache.get(key))
	err := f(image)
	if id == "" {
		return err
	}
	if id != c.Container.ID {
		defer c.removeProbe(ctx, id)
	}
	if image.missed {
		// A container that is gone gives the same answer as a file that is missing.
		if _, gone := c.Engine.ContainerStatPath(ctx, id, client.ContainerStatPathOptions{Path: "/"}); gone != nil {
			return fmt.Errorf("read the image: %w", gone)
		}
	}
	if err == nil {
		c.Cache.put(key, image.knownFiles)
	}
	return err
}

// withProbe calls f with the ID of a container that has the same image, and only the given mounts.
func (c Check) withProbe(ctx context.Context, mounts []mount.Mount, f func(id string) error) error {
	id, err := c.createProbe(ctx, mounts)
	if err != nil {
		return err
	}
	defer c.removeProbe(ctx, id)
	return f(id)
}

func (c Check) createProbe(ctx context.Context, mounts []mount.Mount) (id string, _ error) {
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	for target := range c.Container.Config.Volumes { // or the engine would create and fill a volume for each
		mounts = append(mounts, mount.Mount{Type: mount.TypeTmpfs, Target: target})
	}
	// A request that is canceled may still create the probe, and nothing would remove it.
	creating, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeTimeout)
	defer cancel()
	probe, err := c.Engine.ContainerCreate(creating, client.ContainerCreateOptions{
		Name: "skep-check-" + randomid.New(),
		Config: &container.Config{
			Image: c.Container.Image, WorkingDir: c.Container.Config.WorkingDir, Labels: c.ProbeLabels,
			Entrypoint: []string{"/never-started"},
		},
		HostConfig: &container.HostConfig{Mounts: mounts, NetworkMode: "none"},
	})
	if err != nil {
		return "", fmt.Errorf("create a probe: %w", err)
	}
	return probe.ID, nil
}

func (c Check) removeProbe(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), probeTimeout)
	defer cancel()
	_, err := c.Engine.ContainerRemove(ctx, id, client.ContainerRemoveOptions{Force: true})
	if err != nil && !errdefs.IsNotFound(err) {
		c.Logger.Warn("cannot remove the container of a check; remove it with docker rm", "container", id, "err", err)
	}
}

// checkLogs asks for the container's logs, for which the engine starts the log driver and closes it again.
// Plugins are left out, because it is unknown what that does to them.
func (c Check) checkLogs(ctx context.Context) error {
	config := c.Container.HostConfig.LogConfig
	builtIn := []string{"json-file", "local", "syslog", "journald", "gelf", "fluentd", "awslogs", "splunk", "gcplogs"}
	// Without the cache, some engines never close a driver that cannot be read.
	_, maybeUncached := config.Config["cache-disabled"]
	if !slices.Contains(builtIn, config.Type) || maybeUncached {
		return nil
	}
	logs, err := c.Engine.ContainerLogs(ctx, c.Container.ID, client.ContainerLogsOptions{ShowStdout: true, Tail: "0"})
	if err == nil {
		return logs.Close()
	}
	if errdefs.IsInternal(err) || errdefs.IsInvalidArgument(err) {
		return refuse("failed to initialize logging driver %s: %s", config.Type, engineMessage(err))
	}
	return fmt.Errorf("start the log driver: %w", err)
}
