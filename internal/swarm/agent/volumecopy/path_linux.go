package volumecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/agent/localdata"
	"github.com/skep/skep/internal/swarm/agent/volumecopy/archive"
	"github.com/skep/skep/internal/swarm/agent/volumecopy/btrfs"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// locate completes a volume that has its files at a path of the machine.
func (s *Server) locate(ctx context.Context, v *volume, path string) error {
	data, err := s.examine(ctx, path) // first, because it gives up on a file system that hangs
	if err != nil {
		return immovableError(err.Error())
	}
	v.exists = data.Exists
	existing := path
	for !exists(existing) {
		existing = filepath.Dir(existing)
	}
	v.nearest, err = filepath.EvalSymlinks(existing)
	if err != nil {
		return immovableError(existing + " is a broken link; mount its disk, or remove the link")
	}
	v.path = filepath.Join(v.nearest, strings.TrimPrefix(path, existing))
	v.isMountPoint = slices.Contains(v.mountPoints, v.path)
	isFile := data.Token == localvolume.FileToken
	table, _ := os.ReadFile("/etc/fstab") // a machine may have none
	missing := missingMount(string(table), v.mountPoints, v.path)
	switch around, _ := localdata.Examine(v.nearest); {
	case missing != "" && (!data.Exists || data.Empty):
		v.cannotReceive = "the disk that /etc/fstab has for " + missing + " is not mounted"
	case !around.KeepsData && !isFile:
		v.cannotReceive = existing + " is no directory on a local file system"
	case localvolume.IsOfSystem(path):
		v.cannotReceive = path + " belongs to the system"
	case v.isMountPoint && isFile:
		v.cannotReceive = path + " is a mounted file; use the directory that has it"
	case isReadOnly(v.nearest):
		v.cannotReceive = existing + " is on a file system that is mounted read-only"
	}
	return v.checkTree(v.name, v.path)
}

// examine describes a path. If a crash has left it with a part of its new data, it first gets the rest.
func (s *Server) examine(ctx context.Context, path string) (localdata.Data, error) {
	data, err := s.machine.Directory(ctx, path)
	if !errors.Is(err, localdata.ErrHalfReplaced) || !s.CanCopy() {
		return data, err
	}
	s.movingEntries.Lock()
	defer s.movingEntries.Unlock()
	if err := finishEntries(path); err != nil {
		return data, fmt.Errorf("cannot finish the replacement of the files in %s: %w", path, err)
	}
	return s.machine.Directory(ctx, path)
}

func isReadOnly(path string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(path, &fs) == nil && fs.Flags&unix.ST_RDONLY != 0
}

// olderBase returns Usage.OlderBase. Staged data is in the same directory.
func (v *volume) olderBase() string {
	if v.isMountPoint {
		return filepath.Join(v.path, localvolume.CopiesName, "data")
	}
	return v.path
}

// measure is archive.Measure for the volume's files. The root of a mount point has no say in the time of the last change,
// because staging changes it.
func (v *volume) measure(ctx context.Context, enough func(archive.Size) bool) (archive.Size, error) {
	size, err := archive.Measure(ctx, v.dataDir(), enough)
	if v.isMountPoint {
		size.LastChange = size.LastEntryChange
	}
	return size, err
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// checkTree returns an error if the files of a volume at root cannot be copied or replaced as a whole.
func (s *storage) checkTree(name, root string) error {
	if isWithin(s.root, root) {
		return immovableError(name + " contains the engine's own directory")
	}
	for _, point := range s.mountPoints {
		if localvolume.IsInside(point, root) {
			return immovableError("another file system is mounted at " + point)
		}
	}
	return nil
}

// stageElsewhere turns an empty staging directory into a link to a new directory in parent, which it creates if
// necessary. Through the link, a later process finds what this one has left.
func stageElsewhere(parent, dir string) error {
	target := filepath.Join(parent, "."+stagingName+"-"+filepath.Base(dir))
	if err := os.Remove(dir); err != nil {
		return err
	}
	if err := os.Symlink(target, dir); err != nil {
		return err
	}
	if err := syncDirs(filepath.Dir(dir)); err != nil {
		return err
	}
	return os.MkdirAll(target, 0o700)
}

// removeStaged removes a staging directory, also one of stageElsewhere.
func removeStaged(dir string) error {
	if snapshot := filepath.Join(dir, snapshotName); dir != "" && exists(snapshot) {
		_ = btrfs.Remove(snapshot) // or else RemoveAll tries it, and reports its error
	}
	target, _ := os.Readlink(dir) // RemoveAll ignores an empty path
	if err := os.RemoveAll(target); err != nil {
		return err
	}
	if parent := filepath.Dir(target); filepath.Base(parent) == localvolume.CopiesName {
		_ = unix.Rmdir(parent) // it stays while it has other copies
	}
	return os.RemoveAll(dir)
}

// olderPath returns the path that keeps the volume's present files when it gets others, or "" if they are not kept.
func (v *volume) olderPath(ctx context.Context, fate localvolume.Former) (string, error) {
	if !exists(v.path) {
		return "", nil
	}
	former, err := localdata.Examine(v.path)
	if err != nil {
		return "", err
	}
	size, err := v.measure(ctx, nil)
	if err != nil {
		return "", err
	}
	// A mount point keeps its lost+found and its older copies. Any other directory would take them along.
	hasOwnEntries := exists(filepath.Join(v.path, localvolume.CopiesName)) || former.Empty && size.Files > 1
	isExpendable := former.Empty || fate.Expendable != 0 && size.LastChange == fate.Expendable
	if isExpendable && (v.isMountPoint || !hasOwnEntries) {
		return "", nil
	}
	at := cmp.Or(fate.Since, time.Unix(0, size.LastChange))
	for exists(localvolume.OlderPath(v.olderBase(), at)) {
		at = at.Add(time.Second)
	}
	return localvolume.OlderPath(v.olderBase(), at), nil
}

// putPath gives the volume's path the data in a staging directory. older is the result of olderPath.
func (s *Server) putPath(v *volume, dir, older string) error {
	tree := filepath.Join(dir, archive.TreeName)
	former, err := localdata.Examine(v.path)
	if err != nil {
		return err
	}
	if err := v.checkKind(former, tree); err != nil {
		return err
	}
	if v.isMountPoint {
		s.movingEntries.Lock()
		defer s.movingEntries.Unlock()
		return replaceEntries(v.path, tree, older)
	}
	if exists(v.path) {
		// Files that are not kept go into the staging directory, and are deleted with it.
		if err := os.Rename(v.path, cmp.Or(older, filepath.Join(dir, randomid.New()))); err != nil {
			return err
		}
	}
	if err := os.Rename(archive.Unwrap(tree), v.path); err != nil {
		return err
	}
	// The parents are on disk, because staging has synced the file system.
	return syncDirs(filepath.Dir(v.path))
}

// checkKind returns an error if a file would take the place of a directory, or the other way round. Only an empty one
// that nothing holds in its place can change its kind.
func (v *volume) checkKind(former localdata.Data, tree string) error {
	isFile := former.Token == localvolume.FileToken
	getsFile := archive.Unwrap(tree) != tree
	mayChange := former.Empty && !v.isMountPoint && v.engineDir == ""
	if isFile != getsFile && !mayChange {
		return immovableError("a file and a directory cannot replace each other; move " + v.path + " away first")
	}
	return nil
}

// missingMount returns a mount point around a path that a table in the format of /etc/fstab has, and that is not among the
// mounted ones, or "". Files for that path would go to the disk below, and the next mount would hide them.
func missingMount(table string, mounted []string, path string) string {
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) < 4 || strings.HasPrefix(fields[0], "#") || slices.Contains(strings.Split(fields[3], ","), "noauto") {
			continue
		}
		point := filepath.Clean(strings.ReplaceAll(fields[1], `\040`, " "))
		if point != "/" && isWithin(path, point) && !slices.Contains(mounted, point) {
			return point
		}
	}
	return ""
}
