package archive

import (
	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/lib/sparsetar"
)

// minHole is the size of the smallest hole that an export leaves out, in bytes. So most files are ordinary entries, which the
// tar of BusyBox reads too.
const minHole = 1 << 20

// findExtents returns the parts of a file that have data. If there are too many, the smaller holes count as data.
func findExtents(fd int, size int64) (extents []sparsetar.Extent, _ error) {
	smallestHole := int64(minHole)
	for offset := int64(0); offset < size; {
		start, err := nextData(fd, offset, size)
		if err != nil {
			return nil, err
		}
		if start >= size {
			break
		}
		end, err := unix.Seek(fd, start, unix.SEEK_HOLE)
		if err != nil {
			return nil, err
		}
		start -= start % blockSize
		blocks := max((end-start+blockSize-1)/blockSize, 1) // the file may be changing
		offset = min(start+blocks*blockSize, size)
		extents = appendExtent(extents, sparsetar.Extent{Offset: start, Length: offset - start}, smallestHole)
		for len(extents) > sparsetar.MaxExtents {
			smallestHole *= 2
			all := extents
			extents = nil
			for _, e := range all {
				extents = appendExtent(extents, e, smallestHole)
			}
		}
	}
	return extents, nil
}

// appendExtent adds an extent, or extends the last one if the hole between them is too small.
func appendExtent(extents []sparsetar.Extent, next sparsetar.Extent, smallestHole int64) []sparsetar.Extent {
	last := len(extents) - 1
	if last < 0 || next.Offset-extents[last].End() >= smallestHole {
		return append(extents, next)
	}
	extents[last].Length = next.End() - extents[last].Offset
	return extents
}
