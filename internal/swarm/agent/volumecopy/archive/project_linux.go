package archive

import (
	"archive/tar"
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path"
	"path/filepath"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// Project brings the files of a project from an untrusted tar archive into a volume; see volumestatus.FilesSuffix.
type Project struct {
	// Dir and Reserve are as for [Extract]. Volume is the volume's directory, on the same mount as Dir.
	Dir, Volume string
	Reserve     int64
	// OnlySupplied stages all other files without their content.
	OnlySupplied bool
	// RootUID and RootGID are the first IDs of the engine's userns-remap, or zero.
	RootUID, RootGID int
}

// Stage creates the tree of an archive in Dir, and syncs it.
func (p Project) Stage(ctx context.Context, r io.Reader) error {
	root, err := os.OpenRoot(p.Dir)
	if err != nil {
		return err
	}
	defer root.Close()
	x := &extractor{decoder: new(decoder), room: room{reserve: p.Reserve}}
	label := make([]byte, blockSize)
	if n, err := unix.Getxattr(p.Volume, "security.selinux", label); err == nil {
		_ = unix.Setxattr(p.Dir, "security.selinux", label[:n], 0) // files inherit it; it matters only if it can be set
	}
	entries := tar.NewReader(bufio.NewReaderSize(io.MultiReader(r, cutOff{}), bufferSize))
	for {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return inDir(file{dir: unix.AT_FDCWD, name: filepath.Join(p.Dir, TreeName)}, unix.Syncfs)
		}
		if err != nil {
			return errdefs.ErrInvalidArgument.WithMessage("read the archive: " + err.Error())
		}
		if err := p.stageEntry(ctx, x, root, h, entries); err != nil {
			return fmt.Errorf("%.200q: %w", h.Name, err)
		}
	}
}

// cutOff follows an archive, because package tar accepts one that lacks its end.
type cutOff struct{}

func (cutOff) Read([]byte) (int, error) { return 0, io.ErrUnexpectedEOF }

func (p Project) stageEntry(ctx context.Context, x *extractor, root *os.Root, h *tar.Header, content io.Reader) error {
	kinds := map[byte]uint32{tar.TypeDir: unix.S_IFDIR, tar.TypeReg: unix.S_IFREG, tar.TypeSymlink: unix.S_IFLNK}
	kind := kinds[h.Typeflag]
	switch {
	case kind == 0:
		return errdefs.ErrInvalidArgument.WithMessage("it is no directory, regular file or symbolic link")
	case !filepath.IsLocal(h.Name), len(h.Name) > unix.PathMax:
		return errdefs.ErrInvalidArgument.WithMessage("it is no path within the volume")
	case min(h.Uid, h.Gid) < 0, p.RootUID != 0 && max(h.Uid, h.Gid) > math.MaxUint16:
		return errdefs.ErrInvalidArgument.WithMessage("its owner is outside the engine's range of IDs")
	}
	name := path.Join(TreeName, h.Name)
	parent, err := root.Open(path.Dir(name))
	if err != nil {
		return errdefs.ErrInvalidArgument.WithMessage("its directory must come before it: " + err.Error())
	}
	defer parent.Close()
	f := file{dir: int(parent.Fd()), name: path.Base(name), fd: notOpen}
	isSupplied := h.PAXRecords[volumestatus.SuppliedRecord] == "1"
	if p.OnlySupplied && !isSupplied {
		h.Size = 0
	}
	var before unix.Stat_t
	x.room.fd = f.dir
	if err := errors.Join(unix.Fstat(f.dir, &before), x.room.take(2*blockSize)); err != nil {
		return err
	}
	if err := x.create(f, h, content); err != nil {
		return err
	}
	mtime := timestamp{h.ModTime.Unix(), int64(h.ModTime.Nanosecond())}
	m := &metadata{
		mode: kind | uint32(h.Mode&0o7777), uid: uint32(p.RootUID + h.Uid), gid: uint32(p.RootGID + h.Gid),
		atime: mtime, mtime: mtime,
	}
	if err := x.setMetadata(f, m, kind); err != nil {
		return err
	}
	if isSupplied {
		err = markFile(ctx, f, path.Clean(h.Name), false)
	} else if !p.OnlySupplied && kind == unix.S_IFREG {
		_ = markFile(ctx, f, path.Clean(h.Name), true) // without a mark, it is never replaced
	}
	return errors.Join(err, unix.UtimesNanoAt(f.dir, ".", []unix.Timespec{before.Atim, before.Mtim}, 0))
}

// create creates an entry of a tar archive. It fails if the name exists.
func (x *extractor) create(f file, h *tar.Header, content io.Reader) error {
	switch h.Typeflag {
	case tar.TypeDir:
		return unix.Mkdirat(f.dir, f.name, 0o700)
	case tar.TypeSymlink:
		return unix.Symlinkat(h.Linkname, f.dir, f.name)
	}
	out, err := os.OpenFile(f.path(), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return errors.Unwrap(err) // without the path in /proc
	}
	for left := h.Size; left > 0 && err == nil; left -= bufferSize {
		piece := min(left, bufferSize)
		if err = x.room.take(piece); err == nil {
			_, err = io.CopyN(out, content, piece)
		}
	}
	return errors.Join(err, out.Close())
}
