package archive

import (
	"errors"

	"golang.org/x/sys/unix"
)

// ErrNoRoom means that the file system has no room for a tree.
var ErrNoRoom = errors.New("the disk has no room for it")

const (
	// roomInterval is the most bytes that are written between two looks at the free space.
	roomInterval = 16 << 20
	// inodeReserve is the share of a file system's inodes that stays free.
	inodeReserve = 0.01
)

// room keeps a file system from filling up, also while others write to it.
type room struct {
	fd      int
	reserve int64 // bytes
	allowed int64 // bytes that may be written before the next look
}

// take is called before n bytes are written. Each new file counts as one block.
func (r *room) take(n int64) error {
	if n > r.allowed {
		var fs unix.Statfs_t
		if err := unix.Fstatfs(r.fd, &fs); err != nil {
			return err
		}
		r.allowed = min(int64(fs.Bavail)*int64(fs.Bsize)-r.reserve, roomInterval)
		spareInodes := int64(fs.Ffree) - int64(inodeReserve*float64(fs.Files))
		if fs.Files > 0 && spareInodes <= 0 { // some file systems have no fixed number of inodes
			return ErrNoRoom
		}
		if n > r.allowed {
			return ErrNoRoom
		}
		if fs.Files > 0 && spareInodes < roomInterval/blockSize {
			r.allowed = min(r.allowed, spareInodes*blockSize)
		}
	}
	r.allowed -= n
	return nil
}
