package archive

import (
	"errors"
	"fmt"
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
		size, err := f.getXattr(name, buf[:maxXattr])
		if err != nil {
			return nil, fmt.Errorf("read extended attribute %q: %w", name, err)
		}
		m.xattrs = append(m.xattrs, xattr{name, string(buf[:size])})
	}
	return m, nil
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
