package archive

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"
)

// ErrDamaged means that a tree is not as it was sent.
var ErrDamaged = errors.New("files of the copy are missing or damaged")

// SampleCycle is the time within which the samples of consecutive periods cover all content.
const SampleCycle = 7 * 24 * time.Hour

// Digest lets a receiver check its tree. It is stored, and nodes of different releases exchange it, so the way in which
// it is computed must not change.
type Digest struct {
	// Layout covers the path and kind of all files, and the size of regular ones. Content covers the chunks in Sample.
	Layout, Content uint64
	Sample          Sample
}

// Sample selects some chunks of a tree. Each chunk has a fixed position among all 64-bit numbers, and a sample is a range
// of these, which may wrap around. The zero value selects none.
type Sample struct{ Start, Length uint64 }

// SampleOf returns the sample for a period. It begins where that of the previous period has ended.
func SampleOf(start, end time.Time) Sample {
	const perNanosecond = math.MaxUint64 / uint64(SampleCycle)
	length := min(max(end.Sub(start), 0), SampleCycle)
	return Sample{uint64(start.UnixNano()) * perNanosecond, uint64(length) * perNanosecond}
}

// digester computes a Digest during a walk in the order of a pass.
type digester struct {
	digest   Digest
	path     []byte // of the present file, from the root
	pathHash uint64
}

// enter adds a file, and makes it the present one until leave is called.
func (d *digester) enter(name string, st *unix.Stat_t) {
	d.path = append(append(d.path, '/'), name...)
	d.pathHash = xxhash.Sum64(d.path)
	var size uint64
	if kindOf(st.Mode) == unix.S_IFREG {
		size = uint64(st.Size)
	}
	d.digest.Layout += hashOf(d.pathHash, uint64(kindOf(st.Mode)), size)
}

func (d *digester) leave(name string) { d.path = d.path[:len(d.path)-len(name)-1] }

func (d *digester) isSampled(offset int64) bool {
	const together = 4 << 20 // bytes with one position, so that they are read in one sweep
	return hashOf(d.pathHash, uint64(offset/together))-d.digest.Sample.Start < d.digest.Sample.Length
}

// addBlock adds a sampled block. Zeros do not count, because only one of the two trees may have a hole there.
func (d *digester) addBlock(offset int64, sum uint64) {
	if sum != holeSum && sum != zerosSum {
		d.digest.Content += hashOf(d.pathHash, uint64(offset), sum)
	}
}

func hashOf(numbers ...uint64) uint64 {
	data := make([]byte, 0, 32)
	for _, n := range numbers {
		data = binary.LittleEndian.AppendUint64(data, n)
	}
	return xxhash.Sum64(data)
}

// Check returns ErrDamaged unless a tree has a digest. A file that cannot be read is damage, too.
func Check(ctx context.Context, tree string, want Digest) error {
	c := &checker{linked: map[inode]bool{}, buf: make([]byte, bufferSize)}
	c.digest.Sample = want.Sample
	err := c.addDir(ctx, file{unix.AT_FDCWD, tree, notOpen}, &unix.Stat_t{Mode: unix.S_IFDIR})
	if err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if c.digest != want {
		return ErrDamaged
	}
	return nil
}

type checker struct {
	digester
	linked map[inode]bool // as in a pass, only the first name of a file has its content
	buf    []byte
}

func (c *checker) addDir(ctx context.Context, at file, listed *unix.Stat_t) error {
	dir, err := open(at, listed, c.buf)
	if err != nil {
		return err
	}
	defer dir.close()
	for _, name := range dir.names {
		if err := c.addEntry(ctx, file{dir.fd, name, notOpen}); err != nil {
			return withName(name, err)
		}
	}
	return nil
}

func (c *checker) addEntry(ctx context.Context, at file) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	var st unix.Stat_t
	if err := at.stat(&st); err != nil {
		return err
	}
	c.enter(at.name, &st)
	defer c.leave(at.name)
	switch key := (inode{st.Dev, st.Ino}); {
	case kindOf(st.Mode) == unix.S_IFDIR:
		return c.addDir(ctx, at, &st)
	case kindOf(st.Mode) != unix.S_IFREG, c.linked[key]:
		return nil
	case st.Nlink > 1:
		c.linked[key] = true
	}
	for offset := int64(0); offset < st.Size; offset += bufferSize {
		if err := ctx.Err(); err != nil {
			return err
		}
		if !c.isSampled(offset) {
			continue
		}
		if err := c.addChunk(at, offset, c.buf[:min(bufferSize, st.Size-offset)]); err != nil {
			return err
		}
	}
	return nil
}

func (c *checker) addChunk(at file, offset int64, data []byte) error {
	fd, err := at.openRegular(unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if start, err := nextData(fd, offset, math.MaxInt64); err != nil || start >= offset+bufferSize {
		return err
	}
	_ = unix.Fadvise(fd, offset, bufferSize, unix.FADV_DONTNEED) // a hint to check the disk, and not the cache
	err = readAt(fd, data, offset)
	for at := 0; at < len(data); at += blockSize {
		c.addBlock(offset+int64(at), sumOf(data[at:min(at+blockSize, len(data))], false))
	}
	return err
}
