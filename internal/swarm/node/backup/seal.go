package backup

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/skep/skep/internal/lib/format"
)

// A file starts with magic and salt. Chunks of chunkLen bytes follow, the last one shorter or empty.
// Each is encrypted with AES-256-GCM under a key derived from the backup's key and the salt. The
// nonce contains the chunk's number and whether it is the last one, so that no chunk can be removed,
// moved or added.
const (
	magic    = "skep backup 1\n"
	saltLen  = 32
	chunkLen = 64 << 10
)

// ErrDamaged means that the file is incomplete or modified, or that the key is wrong.
var ErrDamaged = errors.New("the backup is damaged, or the key belongs to another backup")

// Writer encrypts the data written to it. The file is invalid until Close.
type Writer struct {
	to     io.Writer
	aead   cipher.AEAD
	count  uint64
	buffer []byte // not encrypted yet
}

// NewWriter writes the header of a file.
func NewWriter(to io.Writer, key Key) (*Writer, error) {
	salt := make([]byte, saltLen)
	_, _ = rand.Read(salt) // never fails
	aead, err := seal(key, salt)
	if err != nil {
		return nil, err
	}
	if _, err := to.Write(append([]byte(magic), salt...)); err != nil {
		return nil, err
	}
	return &Writer{to: to, aead: aead, buffer: make([]byte, 0, chunkLen)}, nil
}

func seal(key Key, salt []byte) (cipher.AEAD, error) {
	derived, err := hkdf.Key(sha256.New, key[:], salt, magic, keyLen)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(derived)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

func nonce(count uint64, last bool) []byte {
	n := make([]byte, 12)
	binary.BigEndian.PutUint64(n, count)
	if last {
		n[11] = 1
	}
	return n
}

func (w *Writer) Write(p []byte) (int, error) {
	written := len(p)
	for len(p) > 0 {
		n := min(chunkLen-len(w.buffer), len(p))
		w.buffer, p = append(w.buffer, p[:n]...), p[n:]
		if len(w.buffer) == chunkLen {
			if err := w.flush(false); err != nil {
				return 0, err
			}
		}
	}
	return written, nil
}

func (w *Writer) flush(last bool) error {
	_, err := w.to.Write(w.aead.Seal(nil, nonce(w.count, last), w.buffer, nil))
	w.count, w.buffer = w.count+1, w.buffer[:0]
	return err
}

// Close writes the last chunk. It does not close the underlying writer.
func (w *Writer) Close() error { return w.flush(true) }

// Reader decrypts a file. Data that it returns before an error is authentic, but incomplete.
type Reader struct {
	from      io.Reader
	aead      cipher.AEAD
	count     uint64
	decrypted []byte // decrypted and not read yet
	ended     bool
}

// NewReader reads the header of a file.
func NewReader(from io.Reader, key Key) (*Reader, error) {
	head := make([]byte, len(magic)+saltLen)
	_, err := io.ReadFull(from, head)
	if newer := format.Check("the backup", string(head), magic); newer != nil {
		return nil, newer
	}
	if err != nil || !bytes.HasPrefix(head, []byte(magic)) {
		return nil, errors.New("not a skep backup")
	}
	aead, err := seal(key, head[len(magic):])
	if err != nil {
		return nil, err
	}
	return &Reader{from: from, aead: aead}, nil
}

func (r *Reader) Read(p []byte) (int, error) {
	for len(r.decrypted) == 0 {
		if r.ended {
			return 0, io.EOF
		}
		if err := r.readChunk(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.decrypted)
	r.decrypted = r.decrypted[n:]
	return n, nil
}

// readChunk decrypts the next chunk; a short one is the last.
func (r *Reader) readChunk() error {
	sealed := make([]byte, chunkLen+r.aead.Overhead())
	n, err := io.ReadFull(r.from, sealed)
	switch {
	case err == nil:
	case errors.Is(err, io.ErrUnexpectedEOF):
		r.ended = true
	case errors.Is(err, io.EOF):
		return ErrDamaged
	default:
		return fmt.Errorf("read the backup: %w", err)
	}
	if r.decrypted, err = r.aead.Open(nil, nonce(r.count, r.ended), sealed[:n], nil); err != nil {
		return ErrDamaged
	}
	r.count++
	return nil
}
