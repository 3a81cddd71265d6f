package volumecopy

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/internal/swarm/agent/localdata"
	"github.com/skep/skep/internal/swarm/agent/volumecopy/archive"
	"github.com/skep/skep/internal/swarm/agent/volumecopy/btrfs"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// findPath is find for a directory or a file.
func (s *Server) findPath(ctx context.Context, name string) (*volume, error) {
	in, err := s.findStorage(ctx)
	if err != nil {
		return nil, err
	}
	data, err := s.machine.Directory(ctx, name) // first, because it gives up on a file system that hangs
	if err != nil {
		return nil, immovableError(err.Error())
	}
	v, existing := &volume{storage: in, name: name, exists: data.Exists}, name
	for !exists(existing) {
		existing = filepath.Dir(existing)
	}
	if v.nearest, err = filepath.EvalSymlinks(existing); err != nil {
		return nil, immovableError(existing + " is a broken link; mount its disk, or remove the link")
	}
	v.path = filepath.Join(v.nearest, strings.TrimPrefix(name, existing))
	switch around, _ := localdata.Examine(v.nearest); {
	case !around.KeepsData && data.Token != localvolume.FileToken:
		v.cannotReceive = existing + " is no directory on a local file system"
	case slices.Contains(in.mountPoints, v.path):
		v.cannotReceive = name + " is a mount point, which cannot be filled in one step; mount its disk " +
			"elsewhere, and make the path a link to an empty directory on it"
	}
	return v, in.checkTree(name, v.path)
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
	if err := cmp.Or(os.Remove(dir), os.Symlink(target, dir), syncDirs(filepath.Dir(dir))); err != nil {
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
	return os.RemoveAll(dir)
}

// replacePath renames the data in a staging directory to the volume's path. It returns the path that has the former
// files then, or "".
func (v *volume) replacePath(ctx context.Context, dir string, fate localvolume.Former) (older string, err error) {
	tree := filepath.Join(dir, archive.TreeName)
	former, err := localdata.Examine(v.path)
	if err := cmp.Or(err, v.checkKind(former, tree)); err != nil {
		return "", err
	}
	if former.Empty {
		_ = os.Remove(v.path) // it may be missing, and what stays is set aside
	}
	if exists(v.path) {
		if older, err = v.setAside(ctx, dir, fate); err != nil {
			return "", err
		}
	}
	// The parents are on disk, because staging has synced the file system.
	return older, cmp.Or(os.Rename(archive.Unwrap(tree), v.path), syncDirs(filepath.Dir(v.path)))
}

func (v *volume) checkKind(former localdata.Data, tree string) error {
	if isFile := former.Token == localvolume.FileToken; !former.Empty && isFile != (archive.Unwrap(tree) != tree) {
		return immovableError("a file and a directory cannot replace each other; move " + v.name + " away first")
	}
	return nil
}

// setAside frees the volume's path. Only expendable files go into the staging directory, and are deleted with it.
func (v *volume) setAside(ctx context.Context, dir string, fate localvolume.Former) (older string, err error) {
	size, err := archive.Measure(ctx, v.path, nil)
	if err != nil {
		return "", err
	}
	if fate.Expendable != 0 && size.LastChange == fate.Expendable {
		return "", os.Rename(v.path, filepath.Join(dir, "former"))
	}
	for at := cmp.Or(fate.Since, time.Unix(0, size.LastChange)); older == "" || exists(older); at = at.Add(time.Second) {
		older = localvolume.OlderPath(v.path, at)
	}
	return older, os.Rename(v.path, older)
}
