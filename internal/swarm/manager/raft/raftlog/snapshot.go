package raftlog

import (
	"bufio"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"

	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/crypto/nacl/secretbox"
	"google.golang.org/protobuf/proto"

	"github.com/skep/skep/internal/lib/format"
)

// The file of a snapshot consists of the magic, 16 random bytes, and boxes. Each box has its
// length, a checksum, and up to a mebibyte of encrypted data. The first box holds the
// SnapshotMetadata. The nonce of a box is the random bytes and the box's number, with the highest
// bit set for the last one: so boxes can't be reordered or missing.
const (
	snapshotMagic = "skep snapshot 1\n"
	boxSize       = 1 << 20
	lastBox       = 1 << 63
	boxHeader     = 8
	boxesPerSync  = 4
)

// snapshotPath returns the same name as etcd's snap package.
func snapshotPath(dir string, s *walpb.Snapshot) string {
	return filepath.Join(dir, fmt.Sprintf("%016x-%016x.snap", s.GetTerm(), s.GetIndex()))
}

func writeSnapshot(path string, key *[keySize]byte, meta *raftpb.SnapshotMetadata, write func(io.Writer) error) error {
	head, err := proto.Marshal(meta)
	if err != nil {
		return err
	}
	return replaceFile(path, func(file *os.File) error {
		w := &snapshotWriter{file: file, out: bufio.NewWriter(file), key: key, plain: make([]byte, 0, boxSize)}
		rand.Read(w.nonce[:16])
		w.out.WriteString(snapshotMagic)
		w.out.Write(w.nonce[:16])
		w.plain = append(w.plain, head...)
		if err := w.box(0); err != nil {
			return err
		}
		if err := write(w); err != nil {
			return err
		}
		if err := w.box(lastBox); err != nil {
			return err
		}
		return w.out.Flush()
	})
}

// snapshotWriter encrypts the data written to it, box by box.
type snapshotWriter struct {
	file   *os.File
	out    *bufio.Writer
	key    *[keySize]byte
	nonce  [nonceSize]byte
	number uint64
	plain  []byte
	sealed []byte
}

func (w *snapshotWriter) Write(p []byte) (int, error) {
	written := len(p)
	for len(p) > 0 {
		if len(w.plain) == boxSize {
			if err := w.box(0); err != nil {
				return 0, err
			}
		}
		n := min(len(p), boxSize-len(w.plain))
		w.plain = append(w.plain, p[:n]...)
		p = p[n:]
	}
	return written, nil
}

func (w *snapshotWriter) box(last uint64) error {
	binary.BigEndian.PutUint64(w.nonce[16:], w.number|last)
	w.number++
	w.sealed = secretbox.Seal(w.sealed[:0], w.plain, &w.nonce, w.key)
	w.plain = w.plain[:0]
	var header [boxHeader]byte
	binary.BigEndian.PutUint32(header[:4], uint32(len(w.sealed)))
	binary.BigEndian.PutUint32(header[4:], boxChecksum(&w.nonce, w.sealed))
	w.out.Write(header[:]) // the next call returns its error
	if _, err := w.out.Write(w.sealed); err != nil || w.number%boxesPerSync != 0 {
		return err
	}
	// Sync regularly: a disk that receives everything at the end delays the log's writes.
	return errors.Join(w.out.Flush(), w.file.Sync())
}

func boxChecksum(nonce *[nonceSize]byte, sealed []byte) uint32 {
	return crc32.Update(crc32.Checksum(nonce[:], castagnoli), castagnoli, sealed)
}

// snapshotReader decrypts a snapshot file. It returns io.EOF only after the last box.
type snapshotReader struct {
	Meta *raftpb.SnapshotMetadata

	file   *os.File
	in     *bufio.Reader
	keys   keyring // after the first box, only the right key
	nonce  [nonceSize]byte
	number uint64
	sealed []byte
	plain  []byte // not yet read; part of buffer
	buffer []byte
	ended  bool
}

func openSnapshot(path string, keys keyring) (*snapshotReader, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	r := &snapshotReader{Meta: &raftpb.SnapshotMetadata{}, file: file, in: bufio.NewReaderSize(file, 1<<16), keys: keys}
	if err := r.start(); err != nil {
		file.Close()
		return nil, err
	}
	return r, nil
}

func (r *snapshotReader) start() error {
	magic := make([]byte, len(snapshotMagic))
	_, err := io.ReadFull(r.in, magic)
	if newer := format.Check(r.file.Name(), string(magic), snapshotMagic); newer != nil {
		return newer
	}
	if err != nil || string(magic) != snapshotMagic {
		return damaged(r.file.Name(), errors.New("it does not begin like a snapshot"))
	}
	if _, err := io.ReadFull(r.in, r.nonce[:16]); err != nil {
		return damaged(r.file.Name(), err)
	}
	if err := r.box(); err != nil {
		return err
	}
	if err := proto.Unmarshal(r.plain, r.Meta); err != nil {
		return damaged(r.file.Name(), err)
	}
	r.plain = nil
	return nil
}

func (r *snapshotReader) Read(p []byte) (int, error) {
	for len(r.plain) == 0 {
		if r.ended {
			return 0, io.EOF
		}
		if err := r.box(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.plain)
	r.plain = r.plain[n:]
	return n, nil
}

func (r *snapshotReader) Close() error { return r.file.Close() }

// all reads the rest into one slice.
func (r *snapshotReader) all() ([]byte, error) {
	info, err := r.file.Stat()
	if err != nil {
		return nil, err
	}
	data := make([]byte, 0, info.Size())
	for !r.ended {
		if err := r.box(); err != nil {
			return nil, err
		}
		data = append(data, r.plain...)
	}
	return data, nil
}

// box reads the next box into plain.
func (r *snapshotReader) box() error {
	var header [boxHeader]byte
	if _, err := io.ReadFull(r.in, header[:]); err != nil {
		return damaged(r.file.Name(), fmt.Errorf("it ends too early: %w", err))
	}
	length := int(binary.BigEndian.Uint32(header[:4]))
	if length > boxSize+secretbox.Overhead {
		return damaged(r.file.Name(), errors.New("a length in it cannot be right"))
	}
	r.sealed = slices.Grow(r.sealed[:0], length)[:length]
	if _, err := io.ReadFull(r.in, r.sealed); err != nil {
		return damaged(r.file.Name(), fmt.Errorf("it ends too early: %w", err))
	}
	_, err := r.in.Peek(1)
	r.ended = errors.Is(err, io.EOF)
	number := r.number
	if r.ended {
		number |= lastBox
	}
	binary.BigEndian.PutUint64(r.nonce[16:], number)
	// The checksum distinguishes damage from a wrong key.
	if boxChecksum(&r.nonce, r.sealed) != binary.BigEndian.Uint32(header[4:]) {
		return damaged(r.file.Name(), errors.New("a checksum in it is wrong, or its end is missing"))
	}
	for i := range r.keys {
		if plain, ok := secretbox.Open(r.buffer[:0], r.sealed, &r.nonce, &r.keys[i]); ok {
			r.keys = r.keys[i : i+1]
			r.buffer, r.plain = plain, plain
			r.number++
			return nil
		}
	}
	return wrongKey(r.file.Name())
}
