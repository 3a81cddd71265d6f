package archive

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// mark describes a file as a project has supplied it. It is stored in an extended attribute of that file, in big-endian
// order, so its layout must not change. The zero value stands for no mark.
type mark struct {
	Mode uint32
	Size int64
	Sum  [sha256.Size]byte // of the path in the volume, and the content or target
	// Seed is set for a file that has only filled the volume. A supplied file may replace it, but it is never removed.
	Seed bool
}

// entry is a file with its path in the volume. st is zero if the file does not exist.
type entry struct {
	file
	inVolume string
	st       unix.Stat_t
	mark     mark
}

func readEntry(f file, inVolume string) (*entry, error) {
	e := &entry{file: f, inVolume: inVolume}
	if err := f.stat(&e.st); err != nil {
		return e, ignore(err, unix.ENOENT)
	}
	value := make([]byte, binary.Size(e.mark))
	if n, err := f.getXattr(e.markName(), value); err == nil {
		_, _ = binary.Decode(value[:n], binary.BigEndian, &e.mark) // a short value is no mark
	}
	return e, nil
}

func (e *entry) kind() uint32 { return kindOf(e.st.Mode) }

// markName prefers the namespace user, which also works in an unprivileged system container. Links do not have it.
func (e *entry) markName() string {
	if e.kind() == unix.S_IFLNK {
		return "trusted.skep.supplied"
	}
	return "user.skep.supplied"
}

func markFile(ctx context.Context, f file, inVolume string, isSeed bool) error {
	e, err := readEntry(f, inVolume)
	if err != nil {
		return err
	}
	sum, err := e.checksum(ctx)
	return cmp.Or(err, e.setMark(mark{e.st.Mode, e.st.Size, sum, isSeed}))
}

func (e *entry) setMark(m mark) error {
	value, _ := binary.Append(nil, binary.BigEndian, m) // it has a fixed size
	if err := e.setXattr(xattr{e.markName(), string(value)}); err != nil {
		return fmt.Errorf("set the extended attribute %s: %w", e.markName(), err)
	}
	return nil
}

// matches reports whether e certainly has the path and content of a mark. Its owner, permissions and times may differ.
func (e *entry) matches(ctx context.Context, m mark) bool {
	if e.kind() != kindOf(m.Mode) || (e.kind() == unix.S_IFREG && e.st.Size != m.Size) {
		return false
	}
	sum, err := e.checksum(ctx)
	var after unix.Stat_t
	return cmp.Or(err, e.stat(&after)) == nil && sum == m.Sum && after.Mtim == e.st.Mtim
}

func (e *entry) checksum(ctx context.Context) (sum [sha256.Size]byte, err error) {
	hash := sha256.New()
	fmt.Fprint(hash, e.inVolume, "\x00")
	switch e.kind() {
	case unix.S_IFLNK:
		var target string
		target, err = os.Readlink(e.path())
		fmt.Fprint(hash, target)
	case unix.S_IFREG:
		err = e.copyTo(ctx, hash)
	}
	return [sha256.Size]byte(hash.Sum(nil)), err
}

// copyTo reads a regular file.
func (e *entry) copyTo(ctx context.Context, w io.Writer) error {
	fd, err := e.openRegular(unix.O_RDONLY)
	if err != nil {
		return err
	}
	in := os.NewFile(uintptr(fd), e.name)
	defer in.Close()
	defer context.AfterFunc(ctx, func() { _ = in.Close() })()
	_, err = io.CopyN(w, in, e.st.Size)
	return err
}
