package archive

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// file is a name in an open directory. Regular files and directories are open themselves; opening others could
// block or have effects.
type file struct {
	dir  int
	name string
	fd   int // notOpen for other files
}

const notOpen = -1

// path returns a short path of f, for system calls that take no directory.
func (f file) path() string { return "/proc/self/fd/" + strconv.Itoa(f.dir) + "/" + f.name }

func (f file) stat(st *unix.Stat_t) error {
	if f.fd == notOpen {
		return unix.Fstatat(f.dir, f.name, st, unix.AT_SYMLINK_NOFOLLOW)
	}
	return unix.Fstat(f.fd, st)
}

func (f file) listXattrs(buf []byte) (int, error) {
	if f.fd == notOpen {
		return unix.Llistxattr(f.path(), buf)
	}
	return unix.Flistxattr(f.fd, buf)
}

func (f file) getXattr(name string, buf []byte) (int, error) {
	if f.fd == notOpen {
		return unix.Lgetxattr(f.path(), name, buf)
	}
	return unix.Fgetxattr(f.fd, name, buf)
}

func (f file) setXattr(x xattr) error {
	if f.fd == notOpen {
		return unix.Lsetxattr(f.path(), x.name, []byte(x.value), 0)
	}
	return unix.Fsetxattr(f.fd, x.name, []byte(x.value), 0)
}

// metadata returns the attributes of f. st is its status, and buf has room for maxXattr bytes.
func (f file) metadata(st *unix.Stat_t, buf []byte) (*metadata, error) {
	m := &metadata{mode: st.Mode, uid: st.Uid, gid: st.Gid, atime: timestampOf(st.Atim), mtime: timestampOf(st.Mtim)}
	size, err := f.listXattrs(nil) // most files have none, and the kernel would allocate a buffer as large as ours
	if errors.Is(err, unix.ENOTSUP) || err == nil && size == 0 {
		return m, nil
	}
	if err == nil {
		size, err = f.listXattrs(buf[:maxXattr])
	}
	if err != nil {
		return nil, fmt.Errorf("list extended attributes: %w", err)
	}
	for name := range strings.FieldsFuncSeq(string(buf[:size]), func(r rune) bool { return r == 0 }) {
		if strings.HasPrefix(name, "btrfs.") { // it shows a flag of chattr, which other file systems would refuse
			continue
		}
		size, err := f.getXattr(name, buf[:maxXattr])
		if err != nil {
			return nil, fmt.Errorf("read extended attribute %q: %w", name, err)
		}
		m.xattrs = append(m.xattrs, xattr{name, string(buf[:size])})
	}
	return m, nil
}

// selinuxLabel is the extended attribute that the machine's policy sets. It cannot be removed.
const selinuxLabel = "security.selinux"

// clearXattrs removes the extended attributes of f. buf is as for metadata.
func (f file) clearXattrs(buf []byte) error {
	m, err := f.metadata(new(unix.Stat_t), buf)
	for i := 0; err == nil && i < len(m.xattrs); i++ {
		if name := m.xattrs[i].name; name != selinuxLabel {
			err = ignore(unix.Lremovexattr(f.path(), name), unix.ENODATA) // XFS lists an ACL under two names
		}
	}
	return err
}

// openRegular opens a regular file. A container or a stream may have put a device in its place, which must not even be
// opened. The error is ESTALE then.
func (f file) openRegular(mode int) (int, error) {
	fd, err := openToRead(f, unix.O_PATH)
	if err != nil {
		return notOpen, err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil || kindOf(st.Mode) != unix.S_IFREG {
		return notOpen, unix.ESTALE
	}
	return unix.Open("/proc/self/fd/"+strconv.Itoa(fd), mode|unix.O_NONBLOCK|unix.O_NOATIME|unix.O_CLOEXEC, 0)
}

// openFile is a file with everything that can no longer be read once it has lost its name.
type openFile struct {
	file
	st         unix.Stat_t
	attributes *metadata
	names      []string // of a directory, sorted
	target     string   // of a symbolic link
}

// open reads a file that had the status listed. buf is as for metadata.
func open(at file, listed *unix.Stat_t, buf []byte) (_ *openFile, err error) {
	f := &openFile{file: at, st: *listed}
	switch kindOf(listed.Mode) {
	case unix.S_IFDIR:
		if f.fd, err = openToRead(at, unix.O_DIRECTORY); err == nil {
			err = errors.Join(f.stat(&f.st), f.readNames(buf))
		}
	case unix.S_IFREG:
		f.fd, err = at.openRegular(unix.O_RDONLY)
	case unix.S_IFLNK:
		f.target, err = os.Readlink(at.path())
	}
	if err == nil && f.fd != notOpen && listed.Ino != 0 {
		err = f.checkInode(listed.Ino)
	}
	if err == nil {
		f.attributes, err = f.metadata(&f.st, buf)
	}
	if err != nil {
		f.close()
	}
	return f, err
}

// checkInode returns ESTALE if another file has taken the name of f before it was opened.
func (f *openFile) checkInode(want uint64) error {
	var st unix.Stat_t
	if err := f.stat(&st); err != nil || st.Ino != want {
		return cmp.Or[error](err, unix.ESTALE)
	}
	return nil
}

func (f *openFile) readNames(buf []byte) error {
	for {
		n, err := unix.ReadDirent(f.fd, buf)
		if err != nil || n == 0 {
			slices.Sort(f.names)
			f.names = slices.Compact(f.names) // a file that is created again may be listed twice
			return err
		}
		_, _, f.names = unix.ParseDirent(buf[:n], -1, f.names)
	}
}

func (f *openFile) close() {
	if f.fd != notOpen {
		_ = unix.Close(f.fd) // it was only read
	}
}

func timestampOf(t unix.Timespec) timestamp {
	sec, nsec := t.Unix()
	return timestamp{sec, nsec}
}

func kindOf(mode uint32) uint32 { return mode & unix.S_IFMT }

// fileError is an error about a file in the tree.
type fileError struct {
	path string
	err  error
}

// maxErrorPath is the length in bytes beyond which the path in an error gets no more directories.
const maxErrorPath = 200

func (e *fileError) Error() string { return fmt.Sprintf("%q: %v", e.path, e.err) }

func (e *fileError) Unwrap() error { return e.err }

// withName adds the name of a file, or of a directory above it, to an error. It returns nil if err is nil.
func withName(name string, err error) error {
	inner, ok := errors.AsType[*fileError](err)
	switch {
	case err == nil, errors.Is(err, ErrInvalid):
		return err
	case !ok:
		return &fileError{name, err}
	case len(inner.path) < maxErrorPath:
		inner.path = name + "/" + inner.path
	case !strings.HasPrefix(inner.path, ".../"):
		inner.path = ".../" + inner.path
	}
	return inner
}
