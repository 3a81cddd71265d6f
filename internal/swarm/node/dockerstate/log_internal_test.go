package dockerstate

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// writeLog writes a log of several files with etcd's package, as Docker does, and returns their paths.
func writeLog(t *testing.T, dir string, writes ...[]*raftpb.Entry) []string {
	t.Helper()
	size := wal.SegmentSizeBytes
	wal.SegmentSizeBytes = 4096
	defer func() { wal.SegmentSizeBytes = size }()
	member, err := proto.Marshal(&swarmv1.RaftMember{RaftId: 7})
	must(t, err)
	w, err := wal.Create(nil, dir, member)
	must(t, err)
	for _, entries := range writes {
		last := entries[len(entries)-1]
		must(t, w.Save(&raftpb.HardState{Term: last.Term, Vote: new(uint64(7)), Commit: new(entries[0].GetIndex() - 1)}, entries))
	}
	must(t, w.Close())
	all, err := segments(dir)
	must(t, err)
	var paths []string
	for _, s := range all {
		paths = append(paths, s.path)
	}
	return paths
}

func entry(term, index uint64) *raftpb.Entry {
	return &raftpb.Entry{Type: raftpb.EntryNormal.Enum(), Term: &term, Index: &index, Data: bytes.Repeat([]byte{byte(term)}, 1000)}
}

func entries(term, from, to uint64) (all []*raftpb.Entry) {
	for i := from; i <= to; i++ {
		all = append(all, entry(term, i))
	}
	return all
}

// terms returns the term of each entry, which follow each other.
func (l *log) terms(t *testing.T) (all []uint64) {
	t.Helper()
	for i, e := range l.entries {
		if e.GetIndex() != l.start.GetIndex()+1+uint64(i) {
			t.Errorf("entry %d is at position %d", e.GetIndex(), i)
		}
		all = append(all, e.GetTerm())
	}
	return all
}

func TestReadLog_followsSeveralFilesAndNewLeaders(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "wal")
	files := writeLog(t, dir, entries(1, 1, 5), entries(1, 6, 12), entries(2, 10, 11), entries(2, 12, 20))
	if len(files) < 2 {
		t.Fatalf("the log has one file: %v", files)
	}
	l, err := readLog(dir, nil)
	must(t, err)
	want := slices.Concat(slices.Repeat([]uint64{1}, 9), slices.Repeat([]uint64{2}, 11))
	if got := l.terms(t); !slices.Equal(got, want) || l.member.GetRaftId() != 7 || l.torn {
		t.Errorf("terms %v, want %v; member %v, torn %v", got, want, l.member, l.torn)
	}

	// After a snapshot, older files are not needed.
	must(t, os.Remove(files[0]))
	l, err = readLog(dir, &raftpb.SnapshotMetadata{Index: new(uint64(15)), Term: new(uint64(2))})
	must(t, err)
	if got := l.terms(t); !slices.Equal(got, want[15:]) {
		t.Errorf("after the snapshot: terms %v, want %v", got, want[15:])
	}
	if _, err := readLog(dir, nil); err == nil {
		t.Error("the first file is missing, and readLog did not notice")
	}
}

func TestReadLog_dropsWhatASnapshotOfALaterTermReplaces(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "wal")
	writeLog(t, dir, entries(1, 1, 10))
	l, err := readLog(dir, &raftpb.SnapshotMetadata{Index: new(uint64(8)), Term: new(uint64(3))})
	if must(t, err); len(l.entries) != 0 {
		t.Errorf("entries of the terms %v are left", l.terms(t))
	}
}

func TestReadLog_noticesAMissingFileOrRange(t *testing.T) {
	for name, change := range map[string]func(files []string) error{
		"missing":        func(files []string) error { return os.Remove(files[1]) },
		"cut":            func(files []string) error { return os.Truncate(files[1], 1000) },
		"a lost sector":  func(files []string) error { return erase(files[1], 1024, 512) },
		"emptied":        func(files []string) error { return erase(files[1], 0, 4096) },
		"last one holed": func(files []string) error { return erase(files[len(files)-1], 512, 1024) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "wal")
			var writes [][]*raftpb.Entry
			for i := range uint64(14) {
				writes = append(writes, entries(1, i+1, i+1))
			}
			must(t, change(writeLog(t, dir, writes...)))
			if l, err := readLog(dir, nil); err == nil {
				t.Errorf("not noticed: %d entries, torn %v", len(l.entries), l.torn)
			}
		})
	}
}

func erase(path string, from, size int64) error {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = file.WriteAt(make([]byte, size), from)
	return err
}
