package raftlog

import (
	"bufio"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/skep/skep/internal/lib/durable"
)

// image is the complete content of a log, as written to a new base.
type image struct {
	member  []byte // a marshaled RaftMember
	start   *walpb.Snapshot
	hard    *raftpb.HardState
	entries []*raftpb.Entry // not encrypted
}

// writeBase atomically replaces the log in dir by this image.
func writeBase(dir string, seq uint64, keys keyring, log image) error {
	base, err := beginBase(dir, keys, image{member: log.member, start: log.start})
	if err != nil {
		return err
	}
	defer base.close()
	return base.commit(seq, log)
}

// baseWriter writes a new base under a temporary name. Only one may exist for a log at a time.
type baseWriter struct {
	file    *os.File
	records recordWriter
	keys    keyring
	entries int // how many are written
}

// beginBase writes the beginning of a base in dir: everything in log but the hard state. The caller
// must call close.
func beginBase(dir string, keys keyring, log image) (*baseWriter, error) {
	file, err := createFile(filepath.Join(dir, "base.tmp"))
	if err != nil {
		return nil, err
	}
	b := &baseWriter{file: file, records: recordWriter{out: bufio.NewWriterSize(file, 1<<16)}, keys: keys}
	// Preallocate space for appended entries, like etcd's wal.
	err = fileutil.Preallocate(file, wal.SegmentSizeBytes, true)
	b.records.write(wal.CrcType, nil)
	b.records.message(wal.SnapshotType, log.start)
	b.records.write(wal.MetadataType, log.member)
	if err == nil && len(log.entries) > 0 {
		b.writeEntries(log.entries)
		err = errors.Join(b.records.flush(), file.Sync()) // so that commit has little to sync
	}
	if err != nil {
		b.close()
		return nil, err
	}
	return b, nil
}

func (b *baseWriter) writeEntries(entries []*raftpb.Entry) {
	var sealed []byte
	for _, entry := range entries {
		sealed = b.keys.seal(sealed[:0], entry.GetData(), mark{})
		b.records.message(wal.EntryType, withData(entry, sealed))
	}
	b.entries += len(entries)
}

// commit writes the rest of log, which must begin as it did for beginBase, and atomically replaces the
// log on disk by it. It takes effect when the rename is on disk.
func (b *baseWriter) commit(seq uint64, log image) error {
	b.writeEntries(log.entries[b.entries:])
	if !raft.IsEmptyHardState(log.hard) {
		b.records.message(wal.StateType, log.hard)
	}
	if err := b.records.flush(); err != nil {
		return err
	}
	return durable.Commit(b.file, filepath.Join(filepath.Dir(b.file.Name()), segmentName(seq, log.start.GetIndex())))
}

// close removes the base, unless it was committed.
func (b *baseWriter) close() { durable.Discard(b.file) }

// recordWriter writes records in the framing of etcd's wal: a length, the record with a checksum of
// all data so far, and padding to a multiple of eight bytes.
type recordWriter struct {
	out *bufio.Writer
	crc uint32
	err error
}

func (w *recordWriter) message(kind int64, m proto.Message) {
	data, err := proto.Marshal(m)
	if err != nil && w.err == nil {
		w.err = err
	}
	w.write(kind, data)
}

func (w *recordWriter) write(kind int64, data []byte) {
	w.crc = crc32.Update(w.crc, castagnoli, data)
	record, err := proto.Marshal(&walpb.Record{Type: &kind, Crc: &w.crc, Data: data})
	if w.err != nil || err != nil {
		w.err = errors.Join(w.err, err)
		return
	}
	length := uint64(len(record))
	if padding := -len(record) & 7; padding != 0 {
		length |= uint64(0x80|padding) << 56
		record = append(record, make([]byte, padding)...)
	}
	// A bufio.Writer returns its first error again from Flush.
	w.out.Write(binary.LittleEndian.AppendUint64(nil, length))
	w.out.Write(record)
}

// flush returns the first error of all writes.
func (w *recordWriter) flush() error { return errors.Join(w.err, w.out.Flush()) }
