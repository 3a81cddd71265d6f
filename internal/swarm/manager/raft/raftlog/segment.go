package raftlog

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/skep/skep/internal/lib/durable"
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
	if err != nil && !errors.Is(err, os.ErrNotExist) {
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
	return nil, nil, nil, damaged(dir, errors.New("its first segments are missing"))
}

// withData returns a copy of entry with other data.
func withData(entry *raftpb.Entry, data []byte) *raftpb.Entry {
	return &raftpb.Entry{Type: entry.Type, Term: entry.Term, Index: entry.Index, Data: data}
}

// replaceFile writes a file under a temporary name, syncs it and renames it.
func replaceFile(path string, write func(*os.File) error) error {
	file, err := createFile(path + ".tmp")
	if err != nil {
		return err
	}
	defer durable.Discard(file)
	if err := write(file); err != nil {
		return err
	}
	return durable.Commit(file, path)
}

// createFile creates a temporary file. Open removes those that a crash has left, by their suffix ".tmp".
func createFile(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
}
