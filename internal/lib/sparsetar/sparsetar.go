// Package sparsetar reads and writes tar archives in which the holes of files take neither room nor time. Package tar
// cannot write such files, and fills their holes with zeros when it reads them.
//
// A file with holes has GNU tar's PAX format 0.1: a record of its header lists the extents, and its content has only those.
// GNU tar, bsdtar and package tar read that format.
package sparsetar

import (
	"archive/tar"
	"strconv"
	"strings"
)

// MaxExtents is the most extents that a file may have. More might not fit into a header that package tar reads.
const MaxExtents = 16 << 10

const (
	blockSize = 512

	recordPrefix = "GNU.sparse."
	mapRecord    = recordPrefix + "map"
)

// Extent is a part of a file that has data. GNU tar needs each but the last to have a length that is a multiple of 512.
type Extent struct{ Offset, Length int64 }

// End returns the offset after the extent.
func (e Extent) End() int64 { return e.Offset + e.Length }

// SetExtents says which parts of a regular file have data. They must be in order.
func SetExtents(h *tar.Header, extents []Extent) {
	if len(extents) == 1 && extents[0].Length == h.Size || h.Size == 0 {
		return
	}
	var numbers []string
	for _, e := range extents {
		numbers = append(numbers, strconv.FormatInt(e.Offset, 10), strconv.FormatInt(e.Length, 10))
	}
	if len(extents) == 0 || extents[len(extents)-1].End() < h.Size { // this tells GNU tar that the file ends in a hole
		numbers = append(numbers, strconv.FormatInt(h.Size, 10), "0")
	}
	if h.PAXRecords == nil {
		h.PAXRecords = map[string]string{}
	}
	h.PAXRecords[mapRecord] = strings.Join(numbers, ",")
}

// Extents returns the parts of a file that a [Reader] returns, and that a [Writer] expects.
func Extents(h *tar.Header) []Extent {
	if !isSparse(h) {
		return []Extent{{0, h.Size}}
	}
	numbers := strings.Split(h.PAXRecords[mapRecord], ",")
	extents := make([]Extent, len(numbers)/2)
	for i := range extents { // package tar has checked the numbers
		extents[i].Offset, _ = strconv.ParseInt(numbers[2*i], 10, 64)
		extents[i].Length, _ = strconv.ParseInt(numbers[2*i+1], 10, 64)
	}
	return extents
}

// isSparse reports whether a header has the format of this package. Package tar fills the holes of other formats.
func isSparse(h *tar.Header) bool {
	hasVersion := h.PAXRecords[recordPrefix+"major"] != "" || h.PAXRecords[recordPrefix+"minor"] != ""
	return h.Typeflag == tar.TypeReg && h.PAXRecords[mapRecord] != "" && !hasVersion
}

func storedSize(h *tar.Header) (size int64) {
	for _, e := range Extents(h) {
		size += e.Length
	}
	return size
}

func padding(size int64) int64 { return -size & (blockSize - 1) }
