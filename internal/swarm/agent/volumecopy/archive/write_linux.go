package archive

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"
)

const (
	// keepaliveInterval is how long the stream may be silent between two files.
	keepaliveInterval = 5 * time.Second
	// maxOpenLinks limits the memory for files with hard links that have not all been found yet. Each takes about
	// 50 bytes.
	maxOpenLinks = 4 << 20
	// blockSize is the usual unit of disk space, in bytes.
	blockSize = 4096
)

// ErrChanged means that a tree has changed while it was read.
var ErrChanged = errors.New("its files have changed while they were copied")

// Write writes the tree at root to w. It then checks that no file has changed, and calls confirm. If either fails,
// the stream stays incomplete, so that Extract rejects it.
func Write(ctx context.Context, w io.Writer, root string, confirm func() error) error {
	a := &writer{
		encoder: newEncoder(w), buf: make([]byte, bufferSize), links: map[inode]openLink{}, flushed: time.Now(),
	}
	a.bytes([]byte(magic))
	err := (&walker{visit: a.writeEntry, leave: a.endDir}).walk(ctx, root)
	if err == nil {
		err = a.checkUnchanged(ctx, root)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return ErrChanged
	}
	if err != nil {
		return err
	}
	if err := confirm(); err != nil {
		return err
	}
	return a.finish()
}

type writer struct {
	*encoder
	buf      []byte
	links    map[inode]openLink
	lastLink uint64
	versions versionSum // of the files before they were read
	flushed  time.Time
}

type inode struct{ device, number uint64 }

// openLink is a file that was written, and has more names.
type openLink struct{ number, namesLeft uint64 }

// versionSum changes if any file that was added to it changes. The order of the files does not matter.
type versionSum uint64

func (s *versionSum) add(st *unix.Stat_t) {
	var buf [32]byte
	fields := buf[:0]
	for _, n := range []int64{int64(st.Ino), st.Size, st.Mtim.Nano(), st.Ctim.Nano()} {
		fields = binary.LittleEndian.AppendUint64(fields, uint64(n))
	}
	*s += versionSum(xxhash.Sum64(fields))
}

func (a *writer) checkUnchanged(ctx context.Context, root string) error {
	a.flush() // the receiver works meanwhile
	var now versionSum
	add := func(_ file, st *unix.Stat_t) error {
		now.add(st)
		return a.keepAlive()
	}
	if err := (&walker{visit: add, leave: add}).walk(ctx, root); err != nil {
		return err
	}
	if now != a.versions {
		return ErrChanged
	}
	return nil
}

// keepAlive sends something if nothing may have been sent for a while. It returns the error of the stream.
func (a *writer) keepAlive() error {
	if time.Since(a.flushed) > keepaliveInterval {
		a.number(recordKeepalive)
		a.flush()
		a.flushed = time.Now()
	}
	return a.err
}

func (a *writer) endDir(dir file, st *unix.Stat_t) error {
	a.versions.add(st)
	m, err := dir.metadata(st, a.buf)
	if err != nil {
		return err
	}
	a.number(recordEndDir)
	a.metadata(m)
	return a.err
}

func (a *writer) writeEntry(f file, st *unix.Stat_t) error {
	a.versions.add(st)
	if err := a.keepAlive(); err != nil {
		return err
	}
	if kindOf(st.Mode) == unix.S_IFDIR {
		a.number(recordDir)
		a.text(f.name)
		return a.err
	}
	link, known := a.linkOf(st)
	if len(a.links) > maxOpenLinks {
		return fmt.Errorf("more than %d files have hard links in other directories", maxOpenLinks)
	}
	if known {
		a.number(recordLink)
		a.text(f.name)
		a.number(link)
		return a.err
	}
	a.number(recordFile)
	a.text(f.name)
	a.number(link)
	return a.writeFile(f, st)
}

// linkOf returns the number of a file with several names, or 0, and whether the file was written before.
func (a *writer) linkOf(st *unix.Stat_t) (number uint64, known bool) {
	if st.Nlink < 2 {
		return 0, false
	}
	key := inode{st.Dev, st.Ino}
	link, known := a.links[key]
	if !known {
		a.lastLink++
		link = openLink{number: a.lastLink, namesLeft: uint64(st.Nlink)}
	}
	link.namesLeft--
	if link.namesLeft == 0 {
		delete(a.links, key)
	} else {
		a.links[key] = link
	}
	return link.number, known
}

func (a *writer) writeFile(f file, st *unix.Stat_t) (err error) {
	if kindOf(st.Mode) == unix.S_IFREG {
		f.fd, err = openToRead(f, 0)
		if err != nil {
			return err
		}
		defer unix.Close(f.fd)
		var opened unix.Stat_t
		if err := f.stat(&opened); err != nil {
			return err
		}
		if opened.Ino != st.Ino || opened.Mode != st.Mode { // a device must never be read in its place
			return ErrChanged
		}
	}
	m, err := f.metadata(st, a.buf)
	if err != nil {
		return err
	}
	a.metadata(m)
	switch kindOf(st.Mode) {
	case unix.S_IFREG:
		return a.writeContent(f.fd, st)
	case unix.S_IFLNK:
		n, err := unix.Readlinkat(f.dir, f.name, a.buf)
		if err != nil {
			return err
		}
		a.text(string(a.buf[:n]))
	default:
		a.number(st.Rdev)
	}
	return a.err
}

func (a *writer) writeContent(fd int, st *unix.Stat_t) error {
	a.number(uint64(st.Size))
	for offset := int64(0); offset < st.Size; {
		start, end, err := nextData(fd, offset, st)
		if err != nil {
			return err
		}
		for offset = start; offset < end; {
			n, err := unix.Pread(fd, a.buf[:min(end-offset, bufferSize)], offset)
			if err != nil {
				return err
			}
			if n == 0 {
				return ErrChanged
			}
			a.number(uint64(n))
			a.number(uint64(offset))
			a.bytes(a.buf[:n])
			if a.err != nil {
				return a.err
			}
			offset += int64(n)
		}
	}
	a.number(0)
	return a.err
}

// nextData returns the first range without holes at or after offset. It is empty at the end of the file.
func nextData(fd int, offset int64, st *unix.Stat_t) (start, end int64, err error) {
	if st.Size <= blockSize && st.Blocks > 0 {
		return offset, st.Size, nil
	}
	start, err = unix.Seek(fd, offset, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		return st.Size, st.Size, nil
	}
	if err != nil {
		return 0, 0, err
	}
	end, err = unix.Seek(fd, start, unix.SEEK_HOLE)
	return start, min(end, st.Size), err
}
