package raftlog

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// segment is one file of the log. Its index is that of its first entry, or of the snapshot if it is
// a base: etcd's wal uses it to find the segment to start with.
type segment struct {
	path       string
	seq, index uint64
}

func segmentName(seq, index uint64) string { return fmt.Sprintf("%016x-%016x.wal", seq, index) }

// segments lists the files of a log, oldest first.
func segments(dir string) ([]segment, error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var all []segment
	for _, file := range files {
		s := segment{path: filepath.Join(dir, file.Name())}
		if _, err := fmt.Sscanf(file.Name(), "%016x-%016x.wal", &s.seq, &s.index); err == nil && file.Name() == segmentName(s.seq, s.index) {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(a, b segment) int { return cmp.Compare(a.seq, b.seq) })
	return all, nil
}

// base returns the snapshot record that a base starts with, or nil if the segment is not a base.
// Segments created by etcd's wal have their metadata in that position.
func (s segment) base() (*walpb.Snapshot, error) {
	file, err := os.Open(s.path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	decoder := wal.NewDecoder(fileutil.NewFileReader(file))
	var record walpb.Record
	for range 2 {
		if err := decoder.Decode(&record); err != nil {
			return nil, damaged(s.path, err)
		}
		if record.GetType() == wal.CrcType {
			decoder.UpdateCRC(record.GetCrc())
		}
	}
	if record.GetType() != wal.SnapshotType {
		return nil, nil
	}
	var start walpb.Snapshot
	if err := proto.Unmarshal(record.Data, &start); err != nil {
		return nil, damaged(s.path, err)
	}
	return &start, nil
}

// current returns the segments of the log, from the newest base on, and older ones, which are left
// over from a crash.
func current(dir string) (start *walpb.Snapshot, live, old []segment, err error) {
	all, err := segments(dir)
	if err != nil {
		return nil, nil, nil, err
	}
	for i := len(all) - 1; i >= 0; i-- {
		start, err := all[i].base()
		if err != nil {
			return nil, nil, nil, err
		}
		if start != nil {
			return start, all[i:], all[:i], nil
		}
		if i > 0 && all[i-1].seq != all[i].seq-1 {
			break
		}
	}
	if len(all) == 0 {
		return nil, nil, nil, fmt.Errorf("%s holds no log: %w", dir, os.ErrNotExist)
	}
	return nil, nil, nil, damaged(dir, errors.New("its first segments are missing"))
}

// image is the complete content of a log, as written to a new base.
type image struct {
	member  []byte // a marshaled RaftMember
	start   *walpb.Snapshot
	hard    *raftpb.HardState
	entries []*raftpb.Entry // not encrypted
}

// writeBase atomically replaces the log in dir by this image. It takes effect when the rename is on
// disk.
func writeBase(dir string, seq uint64, keys keyring, log image) error {
	return replaceFile(filepath.Join(dir, segmentName(seq, log.start.GetIndex())), func(file *os.File) error {
		// Preallocate space for appended entries, like etcd's wal.
		if err := fileutil.Preallocate(file, wal.SegmentSizeBytes, true); err != nil {
			return err
		}
		w := recordWriter{out: bufio.NewWriterSize(file, 1<<16)}
		w.write(wal.CrcType, nil)
		w.message(wal.SnapshotType, log.start)
		w.write(wal.MetadataType, log.member)
		var sealed []byte
		for _, entry := range log.entries {
			sealed = keys.seal(sealed[:0], entry.GetData(), mark{})
			w.message(wal.EntryType, withData(entry, sealed))
		}
		if !raft.IsEmptyHardState(log.hard) {
			w.message(wal.StateType, log.hard)
		}
		return errors.Join(w.err, w.out.Flush())
	})
}

// withData returns a copy of entry with other data.
func withData(entry *raftpb.Entry, data []byte) *raftpb.Entry {
	return &raftpb.Entry{Type: entry.Type, Term: entry.Term, Index: entry.Index, Data: data}
}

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

// replaceFile writes a file under a temporary name, syncs it and renames it.
func replaceFile(path string, write func(*os.File) error) error {
	temporary := path + ".tmp"
	file, err := os.OpenFile(temporary, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	err = write(file)
	if err == nil {
		err = file.Sync()
	}
	err = errors.Join(err, file.Close())
	if err == nil {
		err = os.Rename(temporary, path)
	}
	if err != nil {
		os.Remove(temporary) // Open removes it if this fails
		return err
	}
	return syncDir(filepath.Dir(path))
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
