package archive

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/cespare/xxhash/v2"
)

// magic begins a whole tree, and changesMagic the changes to one. They have the same length.
const (
	magic        = "skep volume 1\n"
	changesMagic = "skep change 1\n"
)

// The kinds of records.
const (
	recordDir       = 'D'
	recordEndDir    = 'E'
	recordFile      = 'N'
	recordLink      = 'L'
	recordOpenDir   = 'O'
	recordUpdate    = 'U'
	recordRemove    = 'R'
	recordKeepalive = 'K'
	recordEnd       = 'Z'
)

const (
	// bufferSize is the size of reads and writes, and the maximum length of a piece of a file, in bytes.
	bufferSize = 256 << 10
	// maxDepth limits the nesting of directories. Each level takes a file descriptor.
	maxDepth = 4096
	// maxName is the maximum length of a name or of a link's target, in bytes.
	maxName = 4096
	// maxXattr is the kernel's limit for a value and for the list of names, and maxXattrs ours for all extended
	// attributes of a file, in bytes.
	maxXattr  = 64 << 10
	maxXattrs = 16 << 20
)

// ErrInvalid means that a stream is incomplete, corrupt, or not an archive.
var ErrInvalid = errors.New("the stream of data is invalid")

// metadata are the attributes of a file.
type metadata struct {
	mode, uid, gid uint32
	atime, mtime   timestamp
	xattrs         []xattr
}

type timestamp struct{ sec, nsec int64 }

type xattr struct{ name, value string }

// encoder writes a stream. Its methods do nothing after an error, which is kept in err.
type encoder struct {
	w       *bufio.Writer
	sum     *xxhash.Digest
	flushed byteCount
	scratch [binary.MaxVarintLen64]byte
	err     error
}

func newEncoder(w io.Writer) *encoder {
	e := &encoder{sum: xxhash.New()}
	e.w = bufio.NewWriterSize(io.MultiWriter(e.sum, &e.flushed, w), bufferSize)
	return e
}

type byteCount int64

func (c *byteCount) Write(p []byte) (int, error) {
	*c += byteCount(len(p))
	return len(p), nil
}

func (e *encoder) position() int64 { return int64(e.flushed) + int64(e.w.Buffered()) }

func (e *encoder) bytes(p []byte) {
	_, e.err = e.w.Write(p) // a bufio.Writer repeats its first error
}

func (e *encoder) number(n uint64) { e.bytes(binary.AppendUvarint(e.scratch[:0], n)) }

func (e *encoder) text(s string) {
	e.number(uint64(len(s)))
	_, e.err = e.w.WriteString(s)
}

func (e *encoder) metadata(m *metadata) {
	numbers := []int64{
		int64(m.mode), int64(m.uid), int64(m.gid), m.atime.sec, m.atime.nsec, m.mtime.sec, m.mtime.nsec,
		int64(len(m.xattrs)),
	}
	for _, n := range numbers {
		e.number(uint64(n))
	}
	for _, x := range m.xattrs {
		e.text(x.name)
		e.text(x.value)
	}
}

func (e *encoder) flush() { e.err = e.w.Flush() }

// finish writes the last record.
func (e *encoder) finish() error {
	e.number(recordEnd)
	e.flush()
	e.bytes(binary.BigEndian.AppendUint64(nil, e.sum.Sum64()))
	e.flush()
	return e.err
}

// decoder reads a stream. Its methods return zero values after an error, which is kept in err.
type decoder struct {
	r   *bufio.Reader
	sum *xxhash.Digest
	err error
}

func newDecoder(r io.Reader) *decoder {
	// Larger reads bypass the buffer.
	return &decoder{r: bufio.NewReaderSize(r, 32<<10), sum: xxhash.New()}
}

func (d *decoder) fail(format string, args ...any) {
	if d.err == nil {
		d.err = fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
	}
}

func (d *decoder) bytes(p []byte) {
	if d.err != nil {
		return
	}
	if _, err := io.ReadFull(d.r, p); err != nil {
		d.fail("it ends early (%v)", err)
	}
	_, _ = d.sum.Write(p) // never fails
}

func (d *decoder) number(limit uint64) uint64 {
	if d.err != nil {
		return 0
	}
	n, err := binary.ReadUvarint(d.r)
	switch {
	case err != nil:
		d.fail("it ends early (%v)", err)
	case n > limit:
		d.fail("the number %d is greater than %d", n, limit)
	default:
		var scratch [binary.MaxVarintLen64]byte
		_, _ = d.sum.Write(binary.AppendUvarint(scratch[:0], n)) // never fails
		return n
	}
	return 0
}

// record returns the kind of the next record. It skips keepalives.
func (d *decoder) record() uint64 {
	for {
		kind := d.number(math.MaxUint8)
		if kind != recordKeepalive {
			return kind
		}
	}
}

func (d *decoder) text(limit uint64) string {
	p := make([]byte, d.number(limit))
	d.bytes(p)
	return string(p)
}

func (d *decoder) timestamp() timestamp {
	return timestamp{sec: int64(d.number(math.MaxUint64)), nsec: int64(d.number(999_999_999))}
}

func (d *decoder) metadata() *metadata {
	const maxID = math.MaxUint32 - 1 // chown takes the last number for "unchanged"
	m := &metadata{mode: uint32(d.number(math.MaxUint16)), uid: uint32(d.number(maxID)), gid: uint32(d.number(maxID))}
	m.atime, m.mtime = d.timestamp(), d.timestamp()
	count := int(d.number(maxXattr))
	for size := 0; len(m.xattrs) < count && d.err == nil; {
		x := xattr{name: d.text(maxName), value: d.text(maxXattr)}
		m.xattrs = append(m.xattrs, x)
		size += len(x.name) + len(x.value)
		if size > maxXattrs {
			d.fail("a file has more than %d MiB of extended attributes", maxXattrs>>20)
		}
	}
	return m
}

// finish reads the last record, and compares the checksum.
func (d *decoder) finish() error {
	if d.record() != recordEnd {
		d.fail("it continues after the root directory")
	}
	want := d.sum.Sum64()
	var got [8]byte
	d.bytes(got[:])
	if binary.BigEndian.Uint64(got[:]) != want {
		d.fail("its checksum is wrong")
	}
	return d.err
}
