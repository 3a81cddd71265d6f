package archive

import (
	"context"
	"iter"
	"math"
	"math/bits"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/swarm/agent/volumecopy/btrfs"
)

// blockSet has a bit for each block of a chunk.
type blockSet uint64

const allBlocks blockSet = math.MaxUint64

// ranges returns the start and end of each run of blocks, in bytes from the start of the chunk.
func (s blockSet) ranges() iter.Seq2[int64, int64] {
	return func(yield func(start, end int64) bool) {
		for rest := uint64(s); rest != 0; {
			first := bits.TrailingZeros64(rest)
			end := first + bits.TrailingZeros64(^(rest >> first))
			if !yield(int64(first)*blockSize, int64(end)*blockSize) {
				return
			}
			rest = rest >> end << end
		}
	}
}

// chunkPart is some blocks of the chunk at an offset of a file.
type chunkPart struct {
	offset int64
	blocks blockSet
}

// findChanges asks Btrfs which blocks of a file have changed since the previous pass. It reports false if either pass
// has no snapshot, or the earlier snapshot is gone.
func (p *pass) findChanges(f *openFile) (changes []chunkPart, ok bool) {
	if p.Snapshot == "" {
		return nil, false
	}
	earlier, err := file{unix.AT_FDCWD, filepath.Join(p.Work, snapshotLink, string(p.path)), notOpen}.openRegular(unix.O_RDONLY)
	if err != nil {
		return nil, false
	}
	defer unix.Close(earlier)
	err = btrfs.Compare(earlier, f.fd, func(start, end int64) {
		for at := start - start%blockSize; at < end; at += blockSize {
			if offset := at - at%bufferSize; len(changes) == 0 || changes[len(changes)-1].offset != offset {
				changes = append(changes, chunkPart{offset: offset})
			}
			changes[len(changes)-1].blocks |= 1 << (at % bufferSize / blockSize)
		}
	})
	return changes, err == nil
}

// sendChanges reads only the changed blocks of a file in a snapshot. The others keep their checksums.
func (p *pass) sendChanges(ctx context.Context, f *openFile, old *oldChunks, changes []chunkPart) error {
	// The blocks are scattered, so the disk is asked for those of many chunks at once. All advice is only a hint.
	const batch = 128
	_ = unix.Fadvise(f.fd, 0, 0, unix.FADV_RANDOM)
	for i, change := range append(changes, chunkPart{offset: f.st.Size}) {
		if i%batch == 0 || i == len(changes) {
			_ = unix.Fadvise(f.fd, 0, 0, unix.FADV_DONTNEED) // a snapshot does not share its cache with the live file
			prefetch(f.fd, changes[i:min(i+batch, len(changes))])
		}
		for old.offset < change.offset {
			if err := p.sendChunk(f, chunkPart{offset: old.offset}, old); err != nil {
				return err
			}
		}
		if i == len(changes) {
			break
		}
		if err := context.Cause(ctx); err != nil {
			return err
		}
		if err := p.sendChunk(f, change, old); err != nil {
			return err
		}
	}
	return nil
}

func prefetch(fd int, parts []chunkPart) {
	for _, part := range parts {
		for start, end := range part.blocks.ranges() {
			_ = unix.Fadvise(fd, part.offset+start, end-start, unix.FADV_WILLNEED) // only a hint
		}
	}
}
