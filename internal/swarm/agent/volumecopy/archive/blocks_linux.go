package archive

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"
)

// blockSize is the usual unit of disk space, and the unit in which files are compared, in bytes.
const blockSize = 4096

// The checksums of a block of zeros, in a sparse file and in any other. A new file at the receiver has only holes.
const (
	holeSum  = 0
	zerosSum = 1
)

func sumOf(block []byte, isSparse bool) uint64 {
	switch {
	case !isZero(block):
		return xxhash.Sum64(block)
	case isSparse:
		return holeSum
	}
	return zerosSum
}

// sendBlocks sends the blocks of a file that the receiver lacks. hasSums says whether the old index continues with the
// checksums of the receiver's file.
func (p *pass) sendBlocks(ctx context.Context, f *openFile, hasSums bool) (err error) {
	old := p.old.chunks(hasSums)
	var changes []chunkPart
	var areKnown bool
	if hasSums && f.st.Size > bufferSize {
		changes, areKnown = p.findChanges(f)
	}
	if areKnown {
		err = p.sendChanges(ctx, f, old, changes)
	} else {
		err = p.compareAll(ctx, f, old)
	}
	old.skipRest()
	p.index.number(0)
	p.out.number(0)
	if err != nil {
		return err
	}
	return p.err()
}

// compareAll reads all chunks of a file that have data, or have had any.
func (p *pass) compareAll(ctx context.Context, f *openFile, old *oldChunks) error {
	cache := guardCache(f)
	defer cache.close()
	isBusy := p.Snapshot == "" && p.settled != 0 && f.st.Ctim.Nano() >= p.settled
	for offset := int64(0); offset < f.st.Size; offset += bufferSize {
		start, err := nextData(f.fd, offset, f.st.Size)
		if err != nil {
			return err
		}
		if err := context.Cause(ctx); err != nil {
			return err
		}
		start = min(start, old.offset)
		if start >= f.st.Size {
			return nil
		}
		offset = start - start%bufferSize
		if isBusy && p.mayCache > 0 {
			p.mayCache -= min(bufferSize, f.st.Size)
		} else {
			cache.beforeRead(offset)
		}
		if err := p.sendChunk(f, chunkPart{offset, allBlocks}, old); err != nil {
			return err
		}
	}
	return nil
}

// sendChunk reads some blocks of a chunk, sends those with other checksums than before, and adds the chunk to the index.
func (p *pass) sendChunk(f *openFile, part chunkPart, old *oldChunks) error {
	size := min(bufferSize, f.st.Size-part.offset)
	sums := p.sums[:(size+blockSize-1)/blockSize*sumSize]
	clear(sums)
	if old.offset == part.offset {
		copy(sums, old.sums)
		old.next()
	}
	// A block that is sent again is the only keepalive that the content of a file can have.
	repeatsFirst := p.isKeepaliveDue()
	if repeatsFirst {
		part.blocks |= 1
		defer p.flush()
	}
	for unsent, end := range part.blocks.ranges() {
		end = min(end, size)
		if err := readAt(f.fd, p.buf[unsent:end], part.offset+unsent); err != nil {
			return err
		}
		for at := unsent; at < end; at += blockSize {
			block, stored := p.buf[at:min(at+blockSize, end)], sums[at/blockSize*sumSize:]
			sum := sumOf(block, f.st.Blocks*512 < f.st.Size)
			if sum == binary.LittleEndian.Uint64(stored) && (at > 0 || !repeatsFirst) {
				p.out.piece(p.buf[unsent:at], part.offset+unsent)
				unsent = at + int64(len(block))
			}
			binary.LittleEndian.PutUint64(stored, sum)
		}
		p.out.piece(p.buf[unsent:end], part.offset+unsent)
	}
	p.addSums(part.offset, sums)
	return p.err()
}

// addSums adds a chunk of the present file to the new index and to the digest.
func (p *pass) addSums(offset int64, sums []byte) {
	p.index.chunk(offset, sums)
	if p.isSampled(offset) {
		for i := range len(sums) / sumSize {
			p.addBlock(offset+int64(i)*blockSize, binary.LittleEndian.Uint64(sums[i*sumSize:]))
		}
	}
}

func (e *encoder) piece(data []byte, offset int64) {
	if len(data) > 0 {
		e.number(uint64(len(data)))
		e.number(uint64(offset))
		e.bytes(data)
	}
}

func isZero(data []byte) bool {
	return len(data) == 0 || (data[0] == 0 && bytes.Equal(data[1:], data[:len(data)-1]))
}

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
