package archive

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"
)

// blockSize is the usual unit of disk space, and the unit in which files are compared, in bytes.
const blockSize = 4096

// sendBlocks sends the blocks of a file that the receiver lacks. hasSums says whether the old index continues with the
// checksums of the receiver's file.
func (p *pass) sendBlocks(ctx context.Context, fd int, st *unix.Stat_t, hasSums bool) error {
	var oldChunk int64
	var oldSums []byte
	if hasSums {
		oldChunk, oldSums = p.old.chunk()
	}
	for offset := int64(0); offset < st.Size; offset += bufferSize {
		start, err := nextData(fd, offset, st.Size)
		if err := cmp.Or(err, context.Cause(ctx), p.err()); err != nil {
			return err
		}
		if oldChunk != 0 { // it may have become a hole
			start = min(start, (oldChunk-1)*bufferSize)
		}
		if start >= st.Size {
			break
		}
		offset = start - start%bufferSize
		data := p.buf[:min(bufferSize, st.Size-offset)]
		if err := readAt(fd, data, offset); err != nil {
			return err
		}
		var had [sumsSize]byte
		if oldChunk == offset/bufferSize+1 {
			copy(had[:], oldSums)
			oldChunk, oldSums = p.old.chunk()
		}
		p.sendChunk(data, offset, had[:], st.Blocks*512 < st.Size)
	}
	if oldChunk != 0 {
		p.old.copySums(nil)
	}
	p.index.number(0)
	p.out.number(0)
	return p.err()
}

// sendChunk sends the blocks of a chunk with other checksums than those in had. In a sparse file, zeros are holes.
func (p *pass) sendChunk(data []byte, offset int64, had []byte, isSparse bool) {
	sums, unsent := p.sums[:0], 0
	for at := 0; at < len(data); at += blockSize {
		block := data[at:min(at+blockSize, len(data))]
		var sum uint64
		if !isSparse || !isZero(block) {
			sum = xxhash.Sum64(block)
		}
		// A block that is sent again is the only keepalive that the content of a file can have.
		if sum == binary.LittleEndian.Uint64(had[len(sums):]) && (at > 0 || !p.isKeepaliveDue()) {
			p.out.piece(data[unsent:at], offset+int64(unsent))
			unsent = at + len(block)
		}
		sums = binary.LittleEndian.AppendUint64(sums, sum)
	}
	p.out.piece(data[unsent:], offset+int64(unsent))
	p.index.chunk(offset/bufferSize+1, sums)
	if p.isKeepaliveDue() && p.out.w.Buffered() > 0 {
		p.flush()
	}
}

func (e *encoder) piece(data []byte, offset int64) {
	if len(data) > 0 {
		e.number(uint64(len(data)))
		e.number(uint64(offset))
		e.bytes(data)
	}
}

func isZero(data []byte) bool { return bytes.Count(data, []byte{0}) == len(data) }

// nextData returns the first position at or after offset that is not in a hole, or else size. On ext4 and Btrfs, the
// system call also waits for a write that is in progress. On XFS, reads do.
func nextData(fd int, offset, size int64) (int64, error) {
	start, err := unix.Seek(fd, offset, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		return size, nil
	}
	return start, err
}

// readAt fills data. If the file has shrunk, the rest is zeros: its version has changed then.
func readAt(fd int, data []byte, offset int64) error {
	for len(data) > 0 {
		n, err := unix.Pread(fd, data, offset)
		if err != nil || n == 0 {
			clear(data)
			return err
		}
		data, offset = data[n:], offset+int64(n)
	}
	return nil
}
