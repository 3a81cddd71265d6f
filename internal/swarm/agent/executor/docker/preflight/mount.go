package preflight

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"
)

// probeTarget is where a probe has its mount.
const probeTarget = "/.skep-check"

// kind is what a mount puts at its target.
type kind string

const (
	unknownKind kind = ""
	file        kind = "file"
	directory   kind = "directory"
)

func kindOf(isDir bool) kind {
	if isDir {
		return directory
	}
	return file
}

// checkMounts checks that each mount can be made and fits its target, and records in image what it covers.
func (c Check) checkMounts(ctx context.Context, image *rootFS) error {
	var errs []error
	for _, m := range mountsOf(c.Container) {
		target, err := image.resolve(ctx, m.Target)
		if err == nil {
			image.covered = append(image.covered, target.path)
		} else if !errors.Is(err, errCovered) {
			image.covered = append(image.covered, "/") // it may be anywhere
			errs = append(errs, err)
		}
		source := unknownKind
		switch {
		case m.Type == mount.TypeVolume:
			source, err = c.tryVolume(ctx, m)
		case m.Type == mount.TypeTmpfs:
			source, err = directory, nil
		case m.Type == mount.TypeBind && target.exists:
			source, err = c.tryBind(ctx, m)
		}
		if have := kindOf(target.mode.IsDir()); target.exists && source != unknownKind && source != have {
			err = refuse("unable to mount a %s at %s, where the image has a %s", source, m.Target, have)
		}
		errs = append(errs, ignoreCovered(err))
	}
	return errors.Join(errs...)
}

// mountsOf returns all mounts of a container, outer ones first. Anonymous volumes have their names.
func mountsOf(c *container.InspectResponse) []mount.Mount {
	var all []mount.Mount
	for _, point := range c.Mounts {
		m := mount.Mount{Type: point.Type, Source: cmp.Or(point.Name, point.Source), Target: point.Destination}
		for _, spec := range c.HostConfig.Mounts {
			if path.Clean(spec.Target) == path.Clean(m.Target) {
				m.BindOptions, m.VolumeOptions = spec.BindOptions, spec.VolumeOptions
			}
		}
		m.ReadOnly = !point.RW
		all = append(all, m)
	}
	for target := range c.HostConfig.Tmpfs {
		all = append(all, mount.Mount{Type: mount.TypeTmpfs, Target: target})
	}
	slices.SortStableFunc(all, func(a, b mount.Mount) int {
		return strings.Count(a.Target, "/") - strings.Count(b.Target, "/")
	})
	return all
}

// NeedsPredecessor reports whether the check of a container depends on [Check.Predecessor].
func NeedsPredecessor(c *container.InspectResponse) bool {
	return slices.ContainsFunc(c.HostConfig.Mounts, func(m mount.Mount) bool { return subpathOf(m) != "" })
}

func subpathOf(m mount.Mount) string {
	if m.VolumeOptions == nil {
		return ""
	}
	return m.VolumeOptions.Subpath
}

func (c Check) tryBind(ctx context.Context, m mount.Mount) (kind, error) {
	if m.BindOptions != nil && m.BindOptions.CreateMountpoint {
		return unknownKind, nil // the source need not exist yet
	}
	// Engine 20.10 mounts in its own namespace, where a recursive mount of / would copy all others.
	options := &mount.BindOptions{NonRecursive: true}
	return c.try(ctx, m.Target, mount.Mount{Type: m.Type, Source: m.Source, BindOptions: options})
}

// tryVolume mounts a volume, if that can fail and is harmless while another container uses it.
func (c Check) tryVolume(ctx context.Context, m mount.Mount) (kind, error) {
	found, err := c.Engine.VolumeInspect(ctx, m.Source, client.VolumeInspectOptions{})
	if err != nil {
		return unknownKind, fmt.Errorf("inspect the volume %s: %w", m.Source, err)
	}
	options := found.Volume.Options
	flags := strings.Split(options["o"], ",")
	plain := options["device"] == ""
	isBind := slices.Contains(flags, "bind") || slices.Contains(flags, "rbind")
	onThisNode := plain || isBind || options["type"] == "tmpfs"
	shared := slices.Contains([]string{"nfs", "nfs4", "cifs", "smb3"}, options["type"])
	if found.Volume.Driver != "local" || (!onThisNode && !shared) {
		return unknownKind, nil // a disk may bear only one mount, and the old task may hold it on another node
	}
	subpath := subpathOf(m)
	if plain && subpath == "" {
		return directory, nil
	}
	mayAppear := subpath != "" && (c.predecessorWrites(m.Source, subpath) || (shared && c.Predecessor == nil))
	tried := mount.Mount{Type: m.Type, Source: m.Source, VolumeOptions: &mount.VolumeOptions{NoCopy: true}}
	if mayAppear {
		_, err := c.try(ctx, m.Target, tried)
		return unknownKind, err
	}
	tried.VolumeOptions.Subpath = subpath
	return c.try(ctx, m.Target, tried)
}

// predecessorWrites reports whether the old container can create a subpath of a volume before it ends.
func (c Check) predecessorWrites(volume, subpath string) bool {
	return c.Predecessor != nil && slices.ContainsFunc(mountsOf(c.Predecessor), func(m mount.Mount) bool {
		parent := path.Join("/", subpathOf(m))
		above := parent == "/" || strings.HasPrefix(path.Join("/", subpath), parent+"/")
		return m.Source == volume && !m.ReadOnly && above
	})
}

// try lets the engine make a mount in a probe. Each mount has its own, because an engine that fails at one
// volume leaves the earlier ones mounted. target is for messages.
func (c Check) try(ctx context.Context, target string, m mount.Mount) (source kind, err error) {
	m.Target, m.ReadOnly = probeTarget, true
	err = c.withProbe(ctx, []mount.Mount{m}, func(id string) error {
		// Only the answer to GET has the engine's message, and only a missing path keeps it from reading data.
		answer, err := c.Engine.CopyFromContainer(ctx, id, client.CopyFromContainerOptions{SourcePath: "/" + id})
		if err == nil {
			_ = answer.Content.Close()
		} else if words := engineMessage(err); isVolumeFailure(words) {
			return refuse("unable to mount the volume %s at %s: %s", m.Source, target, words)
		}
		found, err := c.Engine.ContainerStatPath(ctx, id, client.ContainerStatPathOptions{Path: probeTarget})
		if err != nil {
			return fmt.Errorf("try the mount at %s: %w", target, err)
		}
		source = kindOf(found.Stat.Mode.IsDir())
		return nil
	})
	return source, err
}

// isVolumeFailure reports whether an engine's message is about a volume or its subpath. Other failures may be
// those of the archive API alone.
func isVolumeFailure(words string) bool {
	return strings.Contains(words, "error while mounting volume") || strings.Contains(words, "cannot access path") ||
		strings.Contains(words, "path concatenation escapes")
}
