package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"

	"golang.org/x/sys/unix"
)

// maxKept limits the result of Merge.
const maxKept = 20

// Merge makes the supplied files of the volume those of the staged tree, and returns the paths at which it has kept
// other content. Containers may use the volume meanwhile: each step works on one name in an open directory, and
// follows no link. Another call completes one that has failed.
func (p Project) Merge(ctx context.Context) (kept []string, err error) {
	dir, err := os.Open(p.Dir) // a mark is read through the directory of its file
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	staged, err := readEntry(file{int(dir.Fd()), TreeName, notOpen}, ".")
	if err != nil {
		return nil, err
	}
	m := merger{isData: staged.mark == mark{}}
	volume := &entry{file: file{unix.AT_FDCWD, p.Volume, notOpen}, inVolume: "."}
	err = m.mergeDir(ctx, staged, volume)
	return m.kept, cmp.Or(err, ctx.Err(), inDir(volume.file, unix.Syncfs))
}

type merger struct {
	// isData is set if services write to the volume, and so depend on the owners and modes in it.
	isData bool
	kept   []string
}

func (m *merger) mergeDir(ctx context.Context, staged, live *entry) error {
	err := eachPair(ctx, live, staged, func(live, staged *entry) error {
		isRetyped := staged.mark != mark{} && staged.kind() != live.kind()
		if staged.kind() == 0 || isRetyped {
			return removeSupplied(ctx, live)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return eachPair(ctx, staged, live, func(staged, live *entry) error { return m.mergeEntry(ctx, staged, live) })
}

func (m *merger) mergeEntry(ctx context.Context, staged, live *entry) error {
	switch isDir := staged.kind() == unix.S_IFDIR; {
	case isDir && live.kind() == 0:
		return m.addDir(ctx, staged, live)
	case isDir && live.kind() == unix.S_IFDIR:
		return m.mergeDir(ctx, staged, live)
	case staged.mark == mark{}, staged.mark.Seed:
	case live.kind() == 0:
		return unix.Linkat(staged.dir, staged.name, live.dir, live.name, 0) // unlike a rename, it replaces nothing
	case live.mark != staged.mark && live.matches(ctx, live.mark):
		return m.replace(staged, live)
	case live.matches(ctx, staged.mark):
		return live.setMark(staged.mark) // it may have been restored from a backup, without its mark
	case len(m.kept) < maxKept:
		m.kept = append(m.kept, fmt.Sprintf("%.400s", live.inVolume))
	}
	return nil
}

// replace puts a staged file in the place of one that is still as it was supplied. In data, the file keeps its owner
// and mode, because those of the staged file depend on the checkout. Only the executable bit follows, as in Git.
func (m *merger) replace(staged, live *entry) error {
	if m.isData && live.kind() == unix.S_IFREG && staged.kind() == unix.S_IFREG {
		mode := live.st.Mode & 0o777
		switch was, is := live.mark.Mode&0o100, staged.mark.Mode&0o100; {
		case is > was:
			mode |= mode & 0o444 >> 2
		case is < was:
			mode &^= 0o111
		case live.mark.Sum == staged.mark.Sum:
			return live.setMark(staged.mark) // a task may have the file open
		}
		err := errors.Join(os.Chmod(staged.path(), os.FileMode(mode)), os.Chown(staged.path(), int(live.st.Uid), int(live.st.Gid)))
		if err != nil {
			return err
		}
	}
	return unix.Renameat(staged.dir, staged.name, live.dir, live.name)
}

// addDir creates a directory if it is supplied, or has anything that is.
func (m *merger) addDir(ctx context.Context, staged, live *entry) error {
	if err := unix.Mkdirat(live.dir, live.name, 0o700); err != nil {
		return err
	}
	st := staged.st
	err := inDir(live.file, func(fd int) error {
		return errors.Join(unix.Fchown(fd, int(st.Uid), int(st.Gid)), unix.Fchmod(fd, st.Mode), live.setMark(staged.mark))
	})
	if err == nil {
		err = m.mergeDir(ctx, staged, live)
	}
	err = cmp.Or(err, setTimes(live.file, &metadata{atime: timestampOf(st.Atim), mtime: timestampOf(st.Mtim)}))
	if err == nil && staged.mark == (mark{}) {
		return ignore(unix.Unlinkat(live.dir, live.name, unix.AT_REMOVEDIR), unix.ENOTEMPTY)
	}
	return err
}

// removeSupplied removes all that is still as it was supplied, at or below e.
func removeSupplied(ctx context.Context, e *entry) (err error) {
	isUntouched, flags := !e.mark.Seed && e.matches(ctx, e.mark), 0
	if e.kind() == unix.S_IFDIR && len(e.inVolume) <= unix.PathMax {
		flags = unix.AT_REMOVEDIR
		err = eachPair(ctx, e, e, func(child, _ *entry) error { return removeSupplied(ctx, child) })
	}
	if err == nil && isUntouched {
		err = unix.Unlinkat(e.dir, e.name, flags)
	}
	return ignore(err, unix.ENOENT, unix.ENOTEMPTY)
}

// eachPair calls visit with each entry of the directory a, and the entry of that name in the directory b.
func eachPair(ctx context.Context, a, b *entry, visit func(inA, inB *entry) error) error {
	aFD, err := openToRead(a.file, unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	dir := os.NewFile(uintptr(aFD), a.name)
	defer dir.Close()
	names, err := dir.Readdirnames(0)
	if err != nil {
		return err
	}
	slices.Sort(names)
	return inDir(b.file, func(bFD int) error {
		for _, name := range names {
			inA, aErr := readEntry(file{aFD, name, notOpen}, path.Join(a.inVolume, name))
			inB, bErr := readEntry(file{bFD, name, notOpen}, inA.inVolume)
			err := cmp.Or(ctx.Err(), aErr, bErr)
			if err == nil {
				err = visit(inA, inB)
			}
			if err != nil {
				return withName(name, err)
			}
		}
		return nil
	})
}

// inDir calls do with an open directory. It fails for a link to one.
func inDir(dir file, do func(fd int) error) error {
	fd, err := openToRead(dir, unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return do(fd)
}

func ignore(err error, harmless ...error) error {
	if slices.ContainsFunc(harmless, func(kind error) bool { return errors.Is(err, kind) }) {
		return nil
	}
	return err
}
