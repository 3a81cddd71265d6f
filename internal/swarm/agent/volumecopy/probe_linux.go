package volumecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/swarm/agent/lease"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// probeDirLifetime is how long ProbeDisk goes without asking the engine where a volume is.
const probeDirLifetime = time.Minute

// probeDir is a directory on the disk of a volume, and the time at which that was found out.
type probeDir struct {
	path  string
	found time.Time
}

// ProbeDisk implements lease.Config.Probe. It writes one block to a file without a name, past the page cache. Unlike a sync,
// that does not make the file system commit the writes of other programs.
func (s *Server) ProbeDisk(ctx context.Context, volume string) error {
	dir, err := s.probeDirOf(ctx, volume)
	if err != nil {
		return err
	}
	return classifyProbe(writeBlock(dir))
}

// probeStandby is localvolume.Standbys.ProbeStandby for this node. It ends no round.
//
// Nothing can interrupt a write to a disk that hangs. So each probe waits for the one before, and only one thread is stuck.
func (s *Server) probeStandby(ctx context.Context, id string) error {
	end, err := s.staging.begin(ctx, "probe/"+id, operation{}, nil)
	if err != nil {
		return err
	}
	defer end()
	in, err := s.findStorage(ctx)
	if err != nil {
		return err
	}
	for _, dir := range []string{filepath.Join(in.root, standbysName), in.volumes} {
		// Other errors say nothing about the disk. The first round creates the directory of the standbys.
		if err := classifyProbe(writeBlock(dir)); errors.Is(err, lease.ErrBrokenDisk) {
			return err
		}
	}
	return nil
}

// probeDirOf returns the directory beside the files of a volume, or their own if that is on another disk. If the engine or
// the disk cannot tell any more, it returns the last one that it has found.
func (s *Server) probeDirOf(ctx context.Context, volume string) (string, error) {
	stored, _ := s.probeDirs.Load(volume)
	known, _ := stored.(probeDir)
	if known.path != "" && time.Since(known.found) < probeDirLifetime {
		return known.path, nil
	}
	v, err := s.find(ctx, volume)
	switch {
	case err == nil && v.exists && v.isMountPoint:
		known.path = v.dataDir()
	case err == nil && v.exists:
		known.path = filepath.Dir(v.dataDir())
	case known.path != "":
	case localvolume.IsDirectory(volume):
		return volume, nil
	default:
		return "", cmp.Or(err, fs.ErrNotExist)
	}
	known.found = time.Now()
	s.probeDirs.Store(volume, known)
	return known.path, nil
}

func writeBlock(dir string) error {
	const flags = unix.O_TMPFILE | unix.O_WRONLY | unix.O_CLOEXEC
	fd, err := unix.Open(dir, flags|unix.O_DIRECT, 0o600)
	if errors.Is(err, unix.EINVAL) { // the file system has no direct I/O
		fd, err = unix.Open(dir, flags, 0o600)
	}
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	block, err := unix.Mmap(-1, 0, os.Getpagesize(), unix.PROT_READ, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS) // aligned for direct I/O
	if err != nil {
		return err
	}
	_, err = unix.Write(fd, block)
	return errors.Join(err, unix.Munmap(block))
}

// classifyProbe adds the error of package lease that a result of writeBlock means.
func classifyProbe(err error) error {
	switch {
	case errors.Is(err, unix.EIO), errors.Is(err, unix.EROFS), errors.Is(err, unix.EUCLEAN):
		return fmt.Errorf("%w (%w)", lease.ErrBrokenDisk, err)
	case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
		return lease.ErrFullDisk
	}
	return err
}
