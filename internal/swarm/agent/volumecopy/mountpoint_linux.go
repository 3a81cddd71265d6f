package volumecopy

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/swarm/agent/volumecopy/archive"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// A mount point cannot be renamed, so its entries are. All other directories that take part are in its
// localvolume.CopiesName:
//
//  1. An empty directory is made for the former entries. Its name begins with outgoingPrefix.
//  2. The staged tree is renamed to localvolume.IncomingName. From here on, the replacement is never undone.
//  3. The former entries are moved into the outgoing directory, which then loses its prefix, and is the older copy.
//  4. The incoming entries are moved into the mount point, and the incoming directory is removed.
//
// Each step is on disk before the next one begins, and no step deletes a file. So the directories alone show what is left
// to do after a crash. While the incoming directory exists, package localdata lets no task start on the mount point.
//
// Containers can write to all of these directories. So no link is followed below the mount point.

const (
	outgoingPrefix = "outgoing-"
	// discardedName stands in for the name of the older copy if the former entries are not kept.
	discardedName = "discarded"
	lostAndFound  = "lost+found"
)

// mountPoint is an open mount point, with its localvolume.CopiesName.
type mountPoint struct{ top, copies *os.File }

func openMountPoint(path string) (*mountPoint, error) {
	top, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	copies, err := openIn(top, localvolume.CopiesName)
	if err != nil {
		_ = top.Close() // it was only read
		return nil, err
	}
	return &mountPoint{top: top, copies: copies}, nil
}

func (m *mountPoint) close() {
	_ = m.copies.Close() // both were only read
	_ = m.top.Close()
}

// openIn opens a directory in another one, and follows no link.
func openIn(parent *os.File, name string) (*os.File, error) {
	path := filepath.Join(parent.Name(), name)
	fd, err := unix.Openat(int(parent.Fd()), name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}

// pathIn returns a path of an entry that stays in an open directory, whatever becomes of the directory's name.
func pathIn(dir *os.File, name string) string {
	return fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), name)
}

// replaceEntries gives a mount point the entries of a tree. The former entries go to older, which must be a path in its
// localvolume.CopiesName. If older is empty, they are deleted.
func replaceEntries(path, tree, older string) error {
	m, err := openMountPoint(path)
	if err != nil {
		return err
	}
	defer m.close()
	name := discardedName
	if older != "" {
		name = filepath.Base(older)
	}
	if err := m.begin(tree, name); err != nil {
		return err
	}
	return m.finish()
}

// finishEntries finishes a replaceEntries that was interrupted, if there is one.
func finishEntries(path string) error {
	if !exists(filepath.Join(path, localvolume.CopiesName, localvolume.IncomingName)) {
		return nil
	}
	m, err := openMountPoint(path)
	if err != nil {
		return err
	}
	defer m.close()
	return m.finish()
}

// begin has the steps 1 and 2.
func (m *mountPoint) begin(tree, olderName string) error {
	// An earlier attempt may have ended after step 1. Its outgoing directory is empty.
	if unused := m.outgoingName(); unused != "" {
		if err := os.Remove(pathIn(m.copies, unused)); err != nil {
			return err
		}
	}
	if err := os.Mkdir(pathIn(m.copies, outgoingPrefix+olderName), 0o700); err != nil {
		return err
	}
	if err := m.copies.Sync(); err != nil {
		return err
	}
	if err := os.Rename(tree, pathIn(m.copies, localvolume.IncomingName)); err != nil {
		return err
	}
	return m.copies.Sync()
}

// outgoingName returns the name of the outgoing directory, or "" if there is none.
func (m *mountPoint) outgoingName() string {
	names, _ := namesIn(m.copies) // the next step reports a broken disk
	i := slices.IndexFunc(names, func(name string) bool { return strings.HasPrefix(name, outgoingPrefix) })
	if i < 0 {
		return ""
	}
	return names[i]
}

// finish has the steps 3 and 4.
func (m *mountPoint) finish() error {
	incoming, err := openIn(m.copies, localvolume.IncomingName)
	if err != nil {
		return err
	}
	defer incoming.Close()
	attributes, err := archive.AttributesOf(incoming)
	if err != nil {
		return err
	}
	if outgoing := m.outgoingName(); outgoing != "" {
		if err := m.moveOut(outgoing, incoming); err != nil {
			return err
		}
	}
	// An archive of a whole disk has the copies of that disk. They are no part of its data.
	if err := os.RemoveAll(pathIn(incoming, localvolume.CopiesName)); err != nil {
		return err
	}
	if err := moveEntries(incoming, m.top, attributes); err != nil {
		return err
	}
	if err := os.Remove(pathIn(m.copies, localvolume.IncomingName)); err != nil {
		return err
	}
	if err := m.copies.Sync(); err != nil {
		return err
	}
	return os.RemoveAll(pathIn(m.copies, discardedName))
}

// moveOut is step 3. The lost+found of the disk stays in its place, unless the new data has files in one of its own.
func (m *mountPoint) moveOut(name string, incoming *os.File) error {
	outgoing, err := openIn(m.copies, name)
	if err != nil {
		return err
	}
	defer outgoing.Close()
	if exists(pathIn(m.top, lostAndFound)) {
		_ = unix.Rmdir(pathIn(incoming, lostAndFound)) // it fails if there is none, or if that has files
	}
	staying := []string{localvolume.CopiesName}
	if !exists(pathIn(incoming, lostAndFound)) {
		staying = append(staying, lostAndFound)
	}
	attributes, err := archive.AttributesOf(m.top)
	if err != nil {
		return err
	}
	if err := moveEntries(m.top, outgoing, attributes, staying...); err != nil {
		return err
	}
	if err := os.RemoveAll(pathIn(m.copies, discardedName)); err != nil { // a crash may have left it
		return err
	}
	if err := os.Rename(pathIn(m.copies, name), pathIn(m.copies, strings.TrimPrefix(name, outgoingPrefix))); err != nil {
		return err
	}
	return m.copies.Sync()
}

// moveEntries moves the entries of a directory into another one, except those that stay, and gives attributes to the
// latter. It replaces no entry, and returns when both directories are on disk.
func moveEntries(from, to *os.File, attributes archive.Attributes, staying ...string) error {
	names, err := namesIn(from)
	if err != nil {
		return err
	}
	for _, name := range names {
		if slices.Contains(staying, name) {
			continue
		}
		if exists(pathIn(to, name)) {
			return fmt.Errorf("%s is in the way; move it elsewhere", filepath.Join(to.Name(), name))
		}
		if err := unix.Renameat(int(from.Fd()), name, int(to.Fd()), name); err != nil {
			return fmt.Errorf("move %s to %s: %w", filepath.Join(from.Name(), name), to.Name(), err)
		}
	}
	if err := attributes.Apply(to); err != nil {
		return err
	}
	return errors.Join(to.Sync(), from.Sync())
}

// namesIn lists an open directory from its beginning.
func namesIn(dir *os.File) ([]string, error) {
	again, err := openIn(dir, ".")
	if err != nil {
		return nil, err
	}
	defer again.Close()
	return again.Readdirnames(-1)
}
