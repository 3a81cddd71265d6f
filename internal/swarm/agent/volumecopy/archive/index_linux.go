package archive

import (
	"io"
	"math"
	"os"
)

// An index describes the tree that a receiver has, in the order of a pass. Only the process that wrote it reads it.
//
//	index = entry* 0
//	entry = 'D' name version index            a directory
//	      | 'N' name version (chunk sums)* 0  a regular file that can be updated in place
//	      | 'L' name version                  anything else
//
// A chunk is bufferSize bytes of a file, and the first has the number 1. sums has the XXH64 of each of its blocks, or 0
// for a hole.

// sumSize is the size of a block's checksum, and sumsSize that of a chunk's checksums, in bytes.
const (
	sumSize  = 8
	sumsSize = sumSize * bufferSize / blockSize
)

// indexEntry is an entry without its content. The zero value is the end of a directory.
type indexEntry struct {
	kind uint64
	name string
	// version changes with each write to the file. It is zero if that is not certain.
	version uint64
}

func (e *encoder) indexEntry(entry indexEntry) {
	e.number(entry.kind)
	e.text(entry.name)
	e.number(entry.version)
}

// indexReader reads an index. file is nil if there is none.
type indexReader struct {
	*decoder
	file *os.File
	sums [sumsSize]byte
}

func (r *indexReader) entry() (entry indexEntry) {
	if entry.kind = r.number(math.MaxUint8); entry.kind != 0 {
		entry.name, entry.version = r.text(maxName), r.number(math.MaxUint64)
	}
	return entry
}

// chunk returns the next chunk of a file, or the number 0 after the last. sums is valid until the next call.
func (r *indexReader) chunk() (number int64, sums []byte) {
	if number = int64(r.number(math.MaxInt64)); number != 0 {
		sums = r.sums[:r.number(sumsSize)]
		r.bytes(sums)
	}
	return number, sums
}

func (e *encoder) chunk(number int64, sums []byte) {
	e.number(uint64(number))
	if number != 0 {
		e.number(uint64(len(sums)))
		e.bytes(sums)
	}
}

// copySums reads the remaining chunks of a file, and writes them to another index if to is not nil.
func (r *indexReader) copySums(to *encoder) {
	for {
		number, sums := r.chunk()
		if to != nil {
			to.chunk(number, sums)
		}
		if number == 0 {
			return
		}
	}
}

// skip reads the content of an entry.
func (r *indexReader) skip(entry indexEntry) {
	switch entry.kind {
	case recordFile:
		r.copySums(nil)
	case recordDir:
		for child := r.entry(); child.kind != 0; child = r.entry() {
			r.skip(child)
		}
	}
}

func (r *indexReader) position() int64 {
	offset, _ := r.file.Seek(0, io.SeekCurrent) // it cannot fail on an open file
	return offset - int64(r.r.Buffered())
}

func (r *indexReader) seek(position int64) {
	_, _ = r.file.Seek(position, io.SeekStart) // it fails only if there is no index, which is then not read
	r.r.Reset(r.file)
}
