package archive

import (
	"archive/tar"
	"errors"
	"io"
	"math"
	"os"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/lib/sparsetar"
)

// Destination is where an untrusted tar archive is staged.
type Destination struct {
	// Dir and Reserve are as for [Extract]. Volume is the volume's directory, on the same mount as Dir.
	Dir, Volume string
	Reserve     int64
	Owner
	// Warn, which may be nil, is told if an archive may have its data at the wrong place.
	Warn func(text string)
}

// unpacker creates the entries of a tar archive.
type unpacker struct {
	Destination
	*extractor
	root *os.Root // of Dir
}

func (d Destination) newUnpacker() (*unpacker, error) {
	label := make([]byte, blockSize)
	if n, err := unix.Getxattr(d.Volume, selinuxLabel, label); err == nil {
		_ = unix.Setxattr(d.Dir, selinuxLabel, label[:n], 0) // files inherit it; it matters only if it can be set
	}
	root, err := os.OpenRoot(d.Dir)
	return &unpacker{d, newExtractor(new(decoder), notOpen, d.Reserve), root}, err
}

func (u *unpacker) close() { _ = u.root.Close() }

func (u *unpacker) sync() error {
	return inDir(file{dir: unix.AT_FDCWD, name: filepath.Join(u.Dir, TreeName)}, unix.Syncfs)
}

// cutOff follows an archive, because package tar accepts one that lacks its end.
type cutOff struct{}

func (cutOff) Read([]byte) (int, error) { return 0, io.ErrUnexpectedEOF }

// unpack creates one entry in its directory, which keeps its times. It then calls finish, if that is not nil.
func (u *unpacker) unpack(h *tar.Header, content io.Reader, finish func(file) error) error {
	switch {
	case !filepath.IsLocal(h.Name):
		return invalid("it is no path within the volume")
	case strings.Count(path.Clean(h.Name), "/") >= maxDepth:
		return invalid("directories are nested more than %d levels deep", maxDepth)
	case min(h.Uid, h.Gid) < 0, u.RootUID != 0 && max(h.Uid, h.Gid) > math.MaxUint16:
		return invalid("its owner is outside the engine's range of IDs")
	}
	name := path.Join(TreeName, h.Name)
	parent, err := u.root.OpenFile(path.Dir(name), unix.O_DIRECTORY, 0) // a device must not be opened
	if err != nil {
		return errors.Join(invalid("its directory must come before it"), err)
	}
	defer parent.Close()
	f := file{dir: int(parent.Fd()), name: path.Base(name), fd: notOpen}
	var before unix.Stat_t
	u.room.fd = f.dir
	if err := errors.Join(unix.Fstat(f.dir, &before), u.room.take(2*blockSize)); err != nil {
		return err
	}
	if h.Typeflag == tar.TypeLink {
		err = u.root.Link(path.Join(TreeName, h.Linkname), name)
	} else {
		err = u.create(f, h, content)
	}
	if err == nil && finish != nil {
		err = finish(f)
	}
	return errors.Join(err, unix.UtimesNanoAt(f.dir, ".", []unix.Timespec{before.Atim, before.Mtim}, 0))
}

// create creates a file with its attributes. Only a directory may exist already.
func (u *unpacker) create(f file, h *tar.Header, content io.Reader) (err error) {
	kind := tarKinds[h.Typeflag]
	switch h.Typeflag {
	case tar.TypeDir:
		if err = unix.Mkdirat(f.dir, f.name, 0o700); errors.Is(err, unix.EEXIST) {
			err = inDir(f, func(int) error { return nil })
		}
	case tar.TypeSymlink:
		err = unix.Symlinkat(h.Linkname, f.dir, f.name)
	case tar.TypeReg, tar.TypeGNUSparse:
		kind, err = unix.S_IFREG, u.createRegular(f, h, content)
	case tar.TypeFifo, tar.TypeChar, tar.TypeBlock:
		err = unix.Mknodat(f.dir, f.name, kind, int(unix.Mkdev(uint32(h.Devmajor), uint32(h.Devminor))))
	default:
		err = invalid("it has the unknown type %q", h.Typeflag)
	}
	if err != nil {
		return err
	}
	if err := f.clearXattrs(u.buf); err != nil { // it has inherited the default ACL of its directory
		return err
	}
	mtime := timestamp{h.ModTime.Unix(), int64(h.ModTime.Nanosecond())}
	m := &metadata{
		mode: kind | uint32(h.Mode&0o7777), uid: uint32(u.RootUID + h.Uid), gid: uint32(u.RootGID + h.Gid),
		atime: mtime, mtime: mtime,
	}
	for key, value := range h.PAXRecords {
		if name, ok := strings.CutPrefix(key, xattrRecord); ok && isPortable(name) {
			m.xattrs = append(m.xattrs, xattr{name, value})
		}
	}
	return u.setMetadata(f, m, kind)
}

// isPortable reports whether an extended attribute has a meaning on any Linux machine, unlike those of macOS.
func isPortable(xattrName string) bool {
	namespace, _, _ := strings.Cut(xattrName, ".")
	return namespace == "user" || namespace == "trusted" || namespace == "system" || xattrName == "security.capability"
}

// createRegular creates a regular file. content has its extents.
func (u *unpacker) createRegular(f file, h *tar.Header, content io.Reader) error {
	fd, err := unix.Openat(f.dir, f.name, unix.O_RDWR|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	err = unix.Ftruncate(fd, h.Size)
	for _, e := range sparsetar.Extents(h) {
		if err == nil {
			err = u.writeExtent(fd, e, content)
		}
	}
	return errors.Join(err, unix.Close(fd))
}

// writeExtent writes a part of a new file. Long runs of zeros become holes, which other programs have filled.
func (u *unpacker) writeExtent(fd int, e sparsetar.Extent, content io.Reader) error {
	for done := int64(0); done < e.Length; done += bufferSize {
		offset := e.Offset + done
		piece := u.buf[:min(e.Length-done, bufferSize)]
		if _, err := io.ReadFull(content, piece); err != nil {
			return err
		}
		if !isZero(piece) {
			if err := u.writePiece(fd, piece, offset); err != nil {
				return err
			}
		}
		if done > 0 && done%writebackSize == 0 {
			_ = unix.SyncFileRange(fd, offset-writebackSize, writebackSize, unix.SYNC_FILE_RANGE_WRITE) // only a hint
		}
	}
	return nil
}
