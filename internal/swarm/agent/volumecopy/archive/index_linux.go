package archive

import (
	"cmp"
	"context"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// An index describes the tree that a receiver has, in the order of a pass. A sender writes one in each pass, and
// can get one from the receiver. So it is not trusted, and nodes of different releases exchange this format. An empty
// index means that the receiver has no tree.
//
//	index = entry* 0
//	entry = 'D' name version index            a directory
//	      | 'N' name version (chunk sums)* 0  a regular file that can be updated in place
//	      | 'L' name version                  anything else
//
// A chunk is bufferSize bytes of a file, and the first has the number 1. sums has the XXH64 of each of its blocks, or
// holeSum or zerosSum.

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

// indexReader reads an index.
type indexReader struct {
	*decoder
	buf [sumsSize]byte
}

func (r *indexReader) entry() (entry indexEntry) {
	if entry.kind = r.number(math.MaxUint8); entry.kind != 0 {
		entry.name, entry.version = r.text(maxName), r.number(math.MaxUint64)
	}
	return entry
}

// noChunk is the offset after the last chunk of a file.
const noChunk = math.MaxInt64

// oldChunks goes through the chunks of a file in an index. offset and sums are those of the present chunk.
type oldChunks struct {
	index  *indexReader
	offset int64
	sums   []byte
}

// chunks returns the chunks that the index continues with, or none if exist is false.
func (r *indexReader) chunks(exist bool) *oldChunks {
	c := &oldChunks{index: r, offset: noChunk}
	if exist {
		c.offset = -1
		c.next()
	}
	return c
}

func (c *oldChunks) next() {
	number := int64(c.index.number(noChunk / bufferSize))
	if number == 0 {
		c.offset = noChunk
		return
	}
	if (number-1)*bufferSize <= c.offset {
		c.index.fail("the chunks of its index are out of order")
	}
	c.offset, c.sums = (number-1)*bufferSize, c.index.buf[:c.index.number(sumsSize)]
	c.index.bytes(c.sums)
}

func (c *oldChunks) skipRest() {
	for c.offset != noChunk {
		c.next()
	}
}

func (e *encoder) chunk(offset int64, sums []byte) {
	e.number(uint64(offset/bufferSize + 1))
	e.number(uint64(len(sums)))
	e.bytes(sums)
}

// skip reads the content of an entry.
func (r *indexReader) skip(entry indexEntry) {
	for depth := 0; ; entry = r.entry() {
		switch entry.kind {
		case recordFile:
			r.chunks(true).skipRest()
		case recordDir:
			depth++
		case 0:
			depth--
		}
		if depth <= 0 {
			return
		}
	}
}

// Describe reads the tree that Extract has left in dir, even after an error, and writes its index to IndexName there.
// With that index, any Sender sends only what the tree lacks. A tree that cannot be read is removed.
func Describe(ctx context.Context, dir string, reserve int64) error {
	tree := filepath.Join(dir, TreeName)
	if err := os.RemoveAll(filepath.Join(dir, linksName)); err != nil {
		return err
	}
	if err := StoreIndex(dir, reserve, strings.NewReader("")); err != nil {
		return err
	}
	s := Sender{Root: tree, Work: dir, Reserve: reserve} // without a Flush, the index has no versions
	if err := s.newPass(io.Discard).runWithIndex(ctx); err == nil || ctx.Err() != nil {
		return err
	}
	return os.RemoveAll(tree)
}

// StoreIndex makes the result of Describe the index in the directory Sender.Work.
func StoreIndex(work string, reserve int64, index io.Reader) error {
	return replaceIndex(work, reserve, func(w io.Writer) error {
		_, err := io.Copy(w, index)
		return err
	})
}

// ContinueFrom gives a new Sender the index of an earlier one, which had the directory work.
func (s *Sender) ContinueFrom(work string) error {
	link := func(name string) error { return os.Link(filepath.Join(work, name), filepath.Join(s.Work, name)) }
	if err := link(IndexName); err != nil {
		return err
	}
	return ignore(link(snapshotLink), unix.ENOENT)
}

func replaceIndex(work string, reserve int64, write func(io.Writer) error) error {
	next, err := NewSpool(work, reserve)
	if err != nil {
		return err
	}
	defer next.Discard()
	writeErr := write(next)
	// Remove the link even if the write has failed. Without it, the next pass relies on no snapshot and compares all blocks.
	unlinkErr := os.RemoveAll(filepath.Join(work, snapshotLink))
	if err := cmp.Or(writeErr, unlinkErr); err != nil {
		return err
	}
	return os.Rename(next.file.Name(), filepath.Join(work, IndexName))
}
