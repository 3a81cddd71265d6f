package archive

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Attributes are the owner, the mode, the times and the extended attributes of a directory.
type Attributes struct{ metadata *metadata }

// AttributesOf reads the attributes of an open directory.
func AttributesOf(dir *os.File) (Attributes, error) {
	f := itself(dir)
	var st unix.Stat_t
	if err := f.stat(&st); err != nil {
		return Attributes{}, err
	}
	m, err := f.metadata(&st, make([]byte, bufferSize))
	return Attributes{m}, err
}

// Apply gives the attributes to an open directory, in place of its own.
func (a Attributes) Apply(dir *os.File) error {
	f := itself(dir)
	if err := f.clearXattrs(make([]byte, bufferSize)); err != nil {
		return err
	}
	if err := unix.Fchown(f.fd, int(a.metadata.uid), int(a.metadata.gid)); err != nil {
		return fmt.Errorf("set the owner: %w", err)
	}
	for _, attr := range a.metadata.xattrs {
		if err := f.setXattr(attr); err != nil {
			return fmt.Errorf("set extended attribute %.80q: %w", attr.name, err)
		}
	}
	if err := unix.Fchmod(f.fd, a.metadata.mode&^unix.S_IFMT); err != nil {
		return fmt.Errorf("set the mode: %w", err)
	}
	return setTimes(f, a.metadata)
}

// itself returns an open directory as its own entry.
func itself(dir *os.File) file {
	fd := int(dir.Fd())
	return file{dir: fd, name: ".", fd: fd}
}
