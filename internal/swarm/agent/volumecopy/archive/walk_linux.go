package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/swarm/agent/volumecopy/btrfs"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// walker visits a tree depth first, with memory that grows only with its depth. It follows no links.
type walker struct {
	// visit is called for each entry below the root, for a directory before its entries. f is not open.
	visit func(f file, st *unix.Stat_t) error
	// leave, if set, is called for each directory after its entries, also for the root. dir is open.
	leave func(dir file, st *unix.Stat_t) error
	// live makes the walker skip entries that vanish.
	live bool
}

// direntBuffer is the size of reads from a directory, in bytes.
const direntBuffer = 8 << 10

// walk visits a tree. A regular file counts as the only entry of one. localvolume.CopiesName is no part of the tree.
func (w *walker) walk(ctx context.Context, root string) error {
	if info, err := os.Lstat(root); err == nil && info.Mode().IsRegular() {
		return w.walkEntry(ctx, file{unix.AT_FDCWD, root, notOpen}, 0)
	}
	return w.walkDir(ctx, file{dir: unix.AT_FDCWD, name: root}, 0)
}

func (w *walker) walkDir(ctx context.Context, dir file, depth int) (err error) {
	if depth > maxDepth {
		return fmt.Errorf("directories are nested more than %d levels deep", maxDepth)
	}
	dir.fd, err = openToRead(dir, unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer unix.Close(dir.fd)
	var st unix.Stat_t
	if err := dir.stat(&st); err != nil {
		return err
	}
	buf := make([]byte, direntBuffer)
	for {
		n, err := unix.ReadDirent(dir.fd, buf)
		if err != nil {
			return err
		}
		if n == 0 {
			break
		}
		_, _, names := unix.ParseDirent(buf[:n], -1, nil)
		for _, name := range names {
			if err := ctx.Err(); err != nil {
				return err
			}
			if depth == 0 && name == localvolume.CopiesName {
				continue
			}
			err := w.walkEntry(ctx, file{dir: dir.fd, name: name, fd: notOpen}, depth)
			vanished := w.live && errors.Is(err, fs.ErrNotExist)
			if err != nil && !vanished {
				return withName(name, err)
			}
		}
	}
	if w.leave == nil {
		return nil
	}
	return w.leave(dir, &st)
}

func (w *walker) walkEntry(ctx context.Context, f file, depth int) error {
	var st unix.Stat_t
	if err := f.stat(&st); err != nil {
		return err
	}
	if err := w.visit(f, &st); err != nil {
		return err
	}
	if kindOf(st.Mode) != unix.S_IFDIR {
		return nil
	}
	return w.walkDir(ctx, f, depth+1)
}

// openToRead opens a file without changing its access time.
func openToRead(f file, flags int) (int, error) {
	flags |= unix.O_RDONLY | unix.O_NOFOLLOW | unix.O_NONBLOCK | unix.O_NOCTTY | unix.O_NOATIME | unix.O_CLOEXEC
	return unix.Openat(f.dir, f.name, flags, 0)
}

// Size is the size of a tree without its root.
type Size struct {
	// Bytes is the disk space in use.
	Bytes int64
	// Files counts the entries of all directories.
	Files int64
	// LastChange is the latest change time (ctime) of the root and all entries, in nanoseconds.
	LastChange int64
	// LastEntryChange is LastChange without the root.
	LastEntryChange int64
	// Versions changes with the identity, the size or the times of any file.
	Versions uint64
	// HasSubvolume is set if the tree, provided that it is on Btrfs, has a subvolume below its root.
	HasSubvolume bool
}

// Measure returns the size of a tree that may be in use. It stops counting once enough, which may be nil, returns true.
func Measure(ctx context.Context, root string, enough func(Size) bool) (Size, error) {
	var size Size
	noteChange := func(_ file, st *unix.Stat_t) error {
		size.LastChange = max(size.LastChange, st.Ctim.Nano())
		size.Versions += versionOf(st)
		return nil
	}
	w := walker{live: true, leave: noteChange, visit: func(f file, st *unix.Stat_t) error {
		bytes := st.Blocks * 512
		if kindOf(st.Mode) != unix.S_IFDIR && st.Nlink > 1 {
			bytes /= int64(st.Nlink) // each name has its share
		}
		size.Bytes += bytes
		size.Files++
		size.LastEntryChange = max(size.LastEntryChange, st.Ctim.Nano())
		size.HasSubvolume = size.HasSubvolume || st.Ino == btrfs.RootInode
		if enough != nil && enough(size) {
			return fs.SkipAll
		}
		return noteChange(f, st)
	}}
	err := w.walk(ctx, root)
	if errors.Is(err, fs.SkipAll) {
		return size, nil
	}
	return size, err
}
