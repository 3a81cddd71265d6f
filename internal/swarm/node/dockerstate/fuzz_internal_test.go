package dockerstate

import (
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"go.etcd.io/etcd/server/v3/etcdserver/api/snap/snappb"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

const sample = "testdata/28"

// memoryFile is a file of the log that is not on disk.
type memoryFile struct{ fs.File }

func (f memoryFile) FileInfo() (fs.FileInfo, error) { return f.Stat() }

// FuzzReadSegment must not panic, whatever the file holds, nor if the checksums of its records are right.
func FuzzReadSegment(f *testing.F) {
	files, err := segments(filepath.Join(sample, logFolder))
	must(f, err)
	text, err := os.ReadFile(files[0].path)
	must(f, err)
	f.Add(text[:400], int64(wal.EntryType)) // go test takes minutes to shorten long input
	f.Add([]byte{8, 0, 16, 1, 24, 2}, int64(wal.EntryType))
	f.Add([]byte{8, 1, 16, 1, 24, 2}, int64(wal.StateType))
	f.Fuzz(func(t *testing.T, text []byte, kind int64) {
		file, err := fstest.MapFS{"x": {Data: text}}.Open("x")
		must(t, err)
		l := &log{}
		_, _ = l.readSegment(wal.NewDecoder(memoryFile{file}), 0, true)
		_ = l.add(&walpb.Record{Type: &kind, Data: text})
		lastCommit(text)
	})
}

func FuzzDecodeSnapshot(f *testing.F) {
	data, err := proto.Marshal(&raftpb.Snapshot{Data: []byte("sealed"), Metadata: &raftpb.SnapshotMetadata{Index: new(uint64(3))}})
	must(f, err)
	text, err := proto.Marshal(&snappb.Snapshot{Data: data, Crc: new(crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)))})
	must(f, err)
	if _, err := decodeSnapshot(text); err != nil {
		f.Fatal(err)
	}
	f.Add(text)
	f.Fuzz(func(t *testing.T, text []byte) {
		if s, err := decodeSnapshot(text); err == nil {
			_, _ = keyring{make([]byte, 32)}.open(s.GetData())
		}
	})
}

// FuzzReplica must not panic on any decrypted snapshot and entry.
func FuzzReplica(f *testing.F) {
	stored, err := readKeys(filepath.Join(sample, certFolder, keyFile), nil)
	must(f, err)
	keys := keyring{stored.Current}
	snapshot, err := proto.Marshal(&swarmv1.Snapshot{Store: &swarmv1.StoreSnapshot{Configs: []*swarmv1.Config{{Id: "c"}}}})
	must(f, err)
	log, err := readLog(filepath.Join(sample, logFolder), nil)
	must(f, err)
	for _, entry := range log.entries {
		if len(entry.GetData()) > 0 && len(entry.GetData()) < 400 {
			plain, err := keys.open(entry.GetData())
			must(f, err)
			f.Add(snapshot, int32(entry.GetType()), plain)
		}
	}
	f.Fuzz(func(t *testing.T, data []byte, kind int32, plain []byte) {
		r, err := newReplica(&raftpb.Snapshot{Data: data})
		if err != nil {
			return
		}
		if r.applyPlain(1000, raftpb.EntryType(kind), plain) == nil {
			if _, err := r.snapshot(); err != nil {
				t.Error(err)
			}
		}
	})
}
