package dockerstate

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"go.etcd.io/etcd/server/v3/etcdserver/api/snap/snappb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// readSnapshot returns the newest snapshot, decrypted, or nil if there is none.
func readSnapshot(dir string, keys keyring) (*raftpb.Snapshot, error) {
	files, err := os.ReadDir(dir) // sorted by name: by term, then by index
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for i := len(files) - 1; i >= 0; i-- {
		name := files[i].Name()
		var term, index uint64
		_, err := fmt.Sscanf(name, "%016x-%016x.snap", &term, &index)
		if err != nil || name != fmt.Sprintf("%016x-%016x.snap", term, index) {
			continue
		}
		path := filepath.Join(dir, name)
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		s, err := decodeSnapshot(text)
		if err == nil {
			s.Data, err = keys.open(s.GetData())
		}
		if meta := s.GetMetadata(); err == nil && (meta.GetTerm() != term || meta.GetIndex() != index) {
			err = errors.New("it holds another snapshot than its name says")
		}
		if err != nil {
			return nil, damaged(path, err)
		}
		return s, nil
	}
	return nil, nil
}

func decodeSnapshot(text []byte) (*raftpb.Snapshot, error) {
	file, s := &snappb.Snapshot{}, &raftpb.Snapshot{}
	if err := proto.Unmarshal(text, file); err != nil {
		return nil, err
	}
	if crc32.Checksum(file.Data, crc32.MakeTable(crc32.Castagnoli)) != file.GetCrc() || len(file.Data) == 0 {
		return nil, errors.New("its checksum is wrong")
	}
	return s, proto.Unmarshal(file.Data, s)
}
