package imagegc

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/swarm/model/extension"
)

const (
	// MaxThreshold is the highest value of Config.Threshold.
	MaxThreshold = 95
	// A disk is nearly full above fullPercent, or margin above a higher threshold, until it has fallen by margin.
	// So a disk near the limit does not change the node's description again and again.
	fullPercent = 90
	margin      = 3
)

// Status is the result of the last measurement.
type Status struct {
	// Dir is the engine's directory on the fullest disk; empty if none can be measured.
	Dir         string
	UsedPercent float64
	Disk        extension.Disk
	// Removed is the number of images that were removed since the start.
	Removed int

	failure string // the last error that was logged
}

// Status returns the result of the last measurement. It does not block.
func (c *Collector) Status() Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.status
}

// Warnings returns the warning of docker info if the disk is nearly full.
func (s Status) Warnings() []string {
	if s.Disk == extension.DiskOK {
		return nil
	}
	return []string{fmt.Sprintf("The engine's disk is nearly full on this node: %.0f%% used at %s. %s",
		math.Ceil(s.UsedPercent), s.Dir, s.Disk.Remedy())}
}

// measure updates the status, and reports whether the disk with the images is fuller than the threshold.
func (c *Collector) measure() bool {
	c.mu.Lock()
	dirs := c.dirs
	c.mu.Unlock()
	if dirs.root == "" {
		return false
	}
	root, rootErr := c.usedOf(dirs.root)
	images, imagesErr := c.usedOf(dirs.images)

	c.mu.Lock()
	defer c.mu.Unlock()
	s := &c.status
	if err := cmp.Or(imagesErr, rootErr); err != nil && err.Error() != s.failure {
		s.failure = err.Error()
		c.log.Error("cannot measure the engine's disk; skep neither warns when it is full nor frees it", "err", err)
	}
	switch {
	case imagesErr == nil && images >= root:
		s.Dir, s.UsedPercent = dirs.images, images
	case rootErr == nil:
		s.Dir, s.UsedPercent = dirs.root, root
	default:
		s.Dir, s.UsedPercent = "", 0
	}
	s.Disk = nextDiskState(s.Disk, s.UsedPercent, c.cfg.Threshold)
	return imagesErr == nil && images > float64(c.cfg.Threshold)
}

func nextDiskState(before extension.Disk, usedPercent float64, threshold int) extension.Disk {
	limit := max(fullPercent, threshold+margin)
	if before != extension.DiskOK {
		limit -= margin
	}
	switch {
	case usedPercent <= float64(limit):
		return extension.DiskOK
	case threshold > 0:
		return extension.DiskFullDespiteGC
	default:
		return extension.DiskNearlyFull
	}
}

// engineDirs are the directories that an engine fills.
type engineDirs struct {
	root   string // containers and volumes
	images string // root, or containerd's root if the engine uses its image store
}

func (c *Collector) findDirs(ctx context.Context) error {
	info, err := c.engine.info(ctx)
	if err != nil {
		return err
	}
	dirs := engineDirs{root: info.DockerRootDir, images: info.DockerRootDir}
	if engine.IsContainerdStore(info.DriverStatus) {
		// An engine that starts a containerd of its own writes the configuration beside the socket.
		socket := cmp.Or(info.Containerd.Address, "/run/docker/containerd/containerd.sock")
		own := filepath.Join(filepath.Dir(socket), "containerd.toml")
		dirs.images = containerdRoot(own, "/etc/containerd/config.toml")
	}
	c.mu.Lock()
	c.dirs = dirs
	c.mu.Unlock()
	c.measure()
	return nil
}

var (
	tomlTable = regexp.MustCompile(`(?m)^\s*\[`)
	tomlRoot  = regexp.MustCompile(`(?m)^\s*root\s*=\s*["']([^"']+)["']`)
)

// containerdRoot returns the directory that the first readable configuration file sets, or containerd's default.
// The engine's API does not tell it.
func containerdRoot(files ...string) string {
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			continue
		}
		topLevel := tomlTable.Split(string(text), 2)[0]
		if found := tomlRoot.FindStringSubmatch(topLevel); found != nil {
			return found[1]
		}
		break
	}
	return "/var/lib/containerd"
}
