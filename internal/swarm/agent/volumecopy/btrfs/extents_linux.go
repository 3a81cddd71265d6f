package btrfs

import (
	"cmp"
	"encoding/binary"
	"math"

	"golang.org/x/sys/unix"
)

// Compare calls changed, in ascending order, for the ranges of a file that may differ from an earlier version. Both
// are open files in snapshots of one file system. It reads no content.
//
// Btrfs never overwrites data that a snapshot refers to, not even with chattr +C. So while both snapshots exist, two
// ranges with the same place on the disk have the same content. Unlike the age of an extent, that also shows new holes,
// clones of old data, and a file that has replaced another.
func Compare(earlier, later int, changed func(start, end int64)) error {
	a := readExtents(earlier)
	b := readExtents(later)
	common := min(a.size, b.size)
	for at := int64(0); at < b.size; {
		before := a.extentAt(at)
		now := b.extentAt(at)
		end := min(before.end, now.end, b.size)
		hasResized := a.size != b.size && min(before.end, now.end) > common && now.place != place{}
		if before.place != now.place || now.isInline || hasResized {
			changed(at, end)
		}
		at = end
	}
	return cmp.Or(a.err, b.err)
}

// extent is a range of a file that is stored in one piece.
type extent struct {
	start, end int64
	place
}

// place says where the data of an extent is. The zero value is a hole.
type place struct {
	// address is that of the piece on the disk. A position in the file plus shift is the position in that piece.
	address, shift int64
	// isInline is set for data in the file system's tree, which has no address.
	isInline bool
}

// search asks for the items of a subvolume's tree within some bounds, and receives them.
type search struct {
	_, minInode, maxInode, minOffset, maxOffset, _, maxTransaction uint64
	minType, maxType, count, _                                     uint32
	_                                                              [4]uint64
	bufferSize                                                     uint64
	buffer                                                         [64 << 10]byte
}

// newSearch returns a search for the extents of a file.
func newSearch(inode uint64) *search {
	const extentData = 108
	s := &search{
		minInode: inode, maxInode: inode, minType: extentData, maxType: extentData,
		maxOffset: math.MaxUint64, maxTransaction: math.MaxUint64,
	}
	s.bufferSize = uint64(len(s.buffer))
	return s
}

// extentReader reads the extents of a file in order. After an error, which is kept in err, the rest is a hole.
type extentReader struct {
	*search
	fd      int
	size    int64
	unread  []byte // of the buffer; it has count items
	current extent
	err     error
}

func readExtents(fd int) *extentReader {
	var st unix.Stat_t
	err := unix.Fstat(fd, &st)
	return &extentReader{search: newSearch(st.Ino), fd: fd, size: st.Size, err: err}
}

// extentAt returns the extent or hole at a position, which is not before that of the previous call.
func (r *extentReader) extentAt(position int64) extent {
	for r.current.end <= position {
		r.current = r.next()
	}
	if position < r.current.start {
		return extent{start: position, end: r.current.start}
	}
	return r.current
}

func (r *extentReader) next() extent {
	if r.count == 0 && r.err == nil {
		r.count = math.MaxUint32
		r.unread = r.buffer[:]
		r.err = ioctl(r.fd, ioctlSearch, r.search)
	}
	if r.count == 0 || r.err != nil {
		return extent{end: math.MaxInt64}
	}
	// The layout of struct btrfs_ioctl_search_header.
	const (
		offsetAt   = 16
		lengthAt   = 28
		headerSize = 32
	)
	offset := binary.NativeEndian.Uint64(r.unread[offsetAt:])
	length := binary.NativeEndian.Uint32(r.unread[lengthAt:])
	item := r.unread[headerSize:]
	r.unread = item[length:]
	r.count--
	r.minOffset = offset + 1
	return parseExtent(int64(offset), item[:length])
}

// parseExtent decodes a struct btrfs_file_extent_item. Space that is only allocated counts as a hole.
func parseExtent(start int64, item []byte) extent {
	// The positions of its fields.
	const (
		inlineLengthAt = 8
		kindAt         = 20
		addressAt      = 21
		offsetAt       = 37
		lengthAt       = 45
	)
	// The kinds of extents.
	const (
		inline  = 0
		regular = 1
	)
	number := func(at int) int64 { return int64(binary.LittleEndian.Uint64(item[at:])) }
	if item[kindAt] == inline {
		return extent{start, start + number(inlineLengthAt), place{isInline: true}}
	}
	e := extent{start: start, end: start + number(lengthAt)}
	if item[kindAt] == regular && number(addressAt) != 0 {
		e.place = place{address: number(addressAt), shift: number(offsetAt) - start}
	}
	return e
}
