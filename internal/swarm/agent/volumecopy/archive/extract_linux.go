package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// TreeName is the name under which Extract creates the tree.
	TreeName = "tree"
	// linksName is a directory beside the tree. It has each file with hard links under its number, so that no
	// table of paths is needed.
	linksName = "links"
	// writebackSize is the number of bytes of a file after which the kernel is told to start writing them to disk.
	// The final sync then has little left to do.
	writebackSize = 8 << 20
)

// Extract creates the tree of a stream in dir, or changes the tree of the previous pass. dir must be writable only for
// this process. Extract reads all that it writes back, compares the checksum, and syncs the file system. It fails with
// [ErrNoRoom] before less than reserve bytes are free. On error, the caller removes dir.
//
// If r is a bufio.Reader of at least 32 KiB, it is left at the end of the stream.
func Extract(ctx context.Context, r io.Reader, dir string, reserve int64) error {
	if err := ExtractUnsynced(ctx, r, dir, reserve); err != nil {
		return err
	}
	return Sync(dir)
}

// Sync syncs the file system of a directory. That waits for the writes of all programs there.
func Sync(dir string) error {
	top, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer top.Close()
	if err := unix.Syncfs(int(top.Fd())); err != nil {
		return fmt.Errorf("sync the file system: %w", err)
	}
	return nil
}

// ExtractUnsynced is Extract for a caller that extracts several streams, and calls Sync after the last one.
func ExtractUnsynced(ctx context.Context, r io.Reader, dir string, reserve int64) error {
	top, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(top)
	// New files would inherit the default ACL of a directory further up.
	err = unix.Fremovexattr(top, "system.posix_acl_default")
	if err != nil && !errors.Is(err, unix.ENODATA) && !errors.Is(err, unix.ENOTSUP) {
		return err
	}
	if err := ignore(unix.Mkdirat(top, linksName, 0o700), unix.EEXIST); err != nil {
		return err
	}
	x := newExtractor(newDecoder(r), top, reserve)
	x.bytes(x.buf[:len(magic)])
	format := string(x.buf[:len(magic)])
	if format != magic && format != changesMagic {
		x.fail("it has an unknown format")
		return x.err
	}
	if err := x.extractDir(ctx, file{dir: top, name: TreeName}, format == magic, 0); err != nil {
		return err
	}
	if err := x.finish(); err != nil {
		return err
	}
	return os.RemoveAll(filepath.Join(dir, linksName))
}

type extractor struct {
	*decoder
	top           int // the directory that has the tree and the links
	room          room
	buf, readBack []byte
}

func newExtractor(d *decoder, top int, reserve int64) *extractor {
	return &extractor{
		decoder: d, top: top, room: room{fd: top, reserve: reserve},
		buf: make([]byte, bufferSize), readBack: make([]byte, bufferSize),
	}
}

// extractDir creates or changes a directory. Its attributes come last: entries would change its times, and
// inherit its default ACL.
func (x *extractor) extractDir(ctx context.Context, dir file, isNew bool, depth int) (err error) {
	if depth > maxDepth {
		x.fail("directories are nested more than %d levels deep", maxDepth)
		return x.err
	}
	if isNew {
		err = unix.Mkdirat(dir.dir, dir.name, 0o700)
	} else {
		err = file{dir.dir, dir.name, notOpen}.clearXattrs(x.buf)
	}
	if err != nil {
		return err
	}
	dir.fd, err = openToRead(dir, unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer unix.Close(dir.fd)
	for {
		record := x.record()
		if record == recordEndDir {
			return x.setMetadata(dir, x.metadata(), unix.S_IFDIR)
		}
		f := file{dir: dir.fd, name: x.name(), fd: notOpen}
		if x.err != nil {
			return x.err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := x.room.take(blockSize); err != nil {
			return err
		}
		err := x.extractEntry(ctx, record, f, depth)
		if errors.Is(err, unix.EEXIST) || errors.Is(err, unix.ENOENT) {
			x.fail("%.80q is repeated, or refers to a file that is missing", f.name)
			return x.err
		}
		if err != nil {
			return withName(f.name, err)
		}
	}
}

func (x *extractor) name() string {
	name := x.text(maxName)
	special := name == "" || name == "." || name == ".."
	if special || strings.ContainsAny(name, "/\x00") {
		x.fail("%.80q is not the name of a file", name)
	}
	return name
}

func (x *extractor) extractEntry(ctx context.Context, record uint64, f file, depth int) error {
	switch record {
	case recordDir, recordOpenDir:
		return x.extractDir(ctx, f, record == recordDir, depth+1)
	case recordRemove:
		return os.RemoveAll(f.path())
	case recordLink:
		link := x.number(math.MaxUint64)
		if x.err != nil {
			return x.err
		}
		return unix.Linkat(x.top, linkPath(link), f.dir, f.name, 0)
	case recordFile, recordUpdate:
		link := x.number(math.MaxUint64)
		err := x.extractFile(f, record == recordFile)
		if err != nil || link == 0 {
			return err
		}
		return unix.Linkat(f.dir, f.name, x.top, linkPath(link), 0)
	}
	x.fail("it has a record of the unknown kind %d", record)
	return x.err
}

func linkPath(number uint64) string { return linksName + "/" + strconv.FormatUint(number, 10) }

func (x *extractor) extractFile(f file, isNew bool) (err error) {
	m := x.metadata()
	if x.err != nil {
		return x.err
	}
	kind := kindOf(m.mode)
	switch kind {
	case unix.S_IFREG:
		if isNew {
			f.fd, err = unix.Openat(f.dir, f.name, unix.O_RDWR|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o600)
		} else if err = f.clearXattrs(x.buf); err == nil {
			f.fd, err = f.openRegular(unix.O_RDWR)
		}
		if err != nil {
			return err
		}
		defer unix.Close(f.fd) // the final sync reports errors of writes
		err = x.extractContent(f.fd, isNew)
	case unix.S_IFLNK:
		err = unix.Symlinkat(x.text(maxName), f.dir, f.name)
	case unix.S_IFIFO, unix.S_IFSOCK, unix.S_IFCHR, unix.S_IFBLK:
		err = unix.Mknodat(f.dir, f.name, kind, int(x.number(math.MaxUint32)))
	default:
		x.fail("a file has the mode %o", m.mode)
	}
	if x.err != nil {
		return x.err
	}
	if err != nil {
		return err
	}
	return x.setMetadata(f, m, kind)
}

func (x *extractor) extractContent(fd int, isNew bool) error {
	size := int64(x.number(math.MaxInt64))
	var end, writtenBack int64
	for {
		piece := x.buf[:x.number(bufferSize)]
		if len(piece) == 0 {
			break
		}
		offset := int64(x.number(math.MaxInt64))
		if offset < end || offset > size-int64(len(piece)) {
			x.fail("a piece of a file is out of place")
		}
		x.bytes(piece)
		if x.err != nil {
			return x.err
		}
		if err := x.writePiece(fd, piece, offset); err != nil {
			return err
		}
		end = offset + int64(len(piece))
		if end-writtenBack >= writebackSize {
			_ = unix.SyncFileRange(fd, writtenBack, end-writtenBack, unix.SYNC_FILE_RANGE_WRITE) // only a hint
			writtenBack = end
		}
	}
	if isNew && end == size {
		return nil
	}
	return unix.Ftruncate(fd, size)
}

func (x *extractor) writePiece(fd int, piece []byte, offset int64) error {
	if err := x.room.take(int64(len(piece)) + 2*blockSize); err != nil { // it may begin and end within a block
		return err
	}
	for len(piece) > 0 {
		written, err := unix.Pwrite(fd, piece, offset)
		if err != nil {
			return err
		}
		read, err := unix.Pread(fd, x.readBack[:written], offset)
		if err != nil {
			return err
		}
		if written == 0 || !bytes.Equal(x.readBack[:read], piece[:written]) {
			return errors.New("the file system returns other data than was written")
		}
		piece, offset = piece[written:], offset+int64(written)
	}
	return nil
}

// setMetadata sets the attributes of a file that was just created with the given kind. The owner comes first,
// because changing it clears the setuid bit and the capabilities.
func (x *extractor) setMetadata(f file, m *metadata, kind uint32) error {
	if kindOf(m.mode) != kind {
		x.fail("a directory has the mode %o", m.mode)
	}
	if x.err != nil {
		return x.err
	}
	if err := unix.Fchownat(f.dir, f.name, int(m.uid), int(m.gid), unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return fmt.Errorf("set the owner: %w", err)
	}
	for _, attr := range m.xattrs {
		if err := x.room.take(int64(len(attr.name)+len(attr.value)) + blockSize); err != nil {
			return err
		}
		if err := f.setXattr(attr); err != nil {
			return fmt.Errorf("set extended attribute %.80q: %w", attr.name, err)
		}
	}
	if kind != unix.S_IFLNK { // it has no mode, and chmod would follow it
		if err := unix.Fchmodat(f.dir, f.name, m.mode&^unix.S_IFMT, 0); err != nil {
			return fmt.Errorf("set the mode: %w", err)
		}
	}
	if err := setTimes(f, m); err != nil {
		return fmt.Errorf("set the times: %w", err)
	}
	return x.checkMetadata(f, m)
}

func setTimes(f file, m *metadata) error {
	var times [2]unix.Timespec
	for i, t := range []timestamp{m.atime, m.mtime} {
		var err error
		times[i], err = unix.TimeToTimespec(time.Unix(t.sec, t.nsec))
		if err != nil {
			return err
		}
	}
	return unix.UtimesNanoAt(f.dir, f.name, times[:], unix.AT_SYMLINK_NOFOLLOW)
}

// checkMetadata reads the attributes of a file back. File systems round times and drop bits without an error.
func (x *extractor) checkMetadata(f file, m *metadata) error {
	var st unix.Stat_t
	if err := f.stat(&st); err != nil {
		return err
	}
	switch {
	case st.Uid != m.uid || st.Gid != m.gid:
		return fmt.Errorf("the file system does not keep the owner %d:%d", m.uid, m.gid)
	case st.Mode != m.mode && kindOf(m.mode) != unix.S_IFLNK:
		return fmt.Errorf("the file system does not keep the mode %o", m.mode)
	case timestampOf(st.Mtim) != m.mtime:
		mtime := time.Unix(m.mtime.sec, m.mtime.nsec).UTC()
		return fmt.Errorf("the file system does not keep the time %s", mtime.Format(time.RFC3339Nano))
	}
	for _, attr := range m.xattrs {
		n, err := f.getXattr(attr.name, x.readBack[:maxXattr])
		if err != nil || string(x.readBack[:n]) != attr.value {
			return fmt.Errorf("the file system does not keep the extended attribute %.80q", attr.name)
		}
	}
	return nil
}
