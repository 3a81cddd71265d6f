package raftlog

import (
	"os"
	"path/filepath"

	"go.etcd.io/etcd/server/v3/storage/wal"
)

// SpaceNeeded returns how many bytes must be free for the closed log in dir to work: for the segment that
// etcd's wal prepares, a new base, and a snapshot like the last one. An open log has prepared its segment.
func SpaceNeeded(dir string, isOpen bool) int64 {
	need := 2 * wal.SegmentSizeBytes
	if isOpen {
		need = wal.SegmentSizeBytes
	}
	var snapshot int64
	files, _ := os.ReadDir(filepath.Join(dir, snapDir)) // there may be none
	for _, file := range files {
		if info, err := file.Info(); err == nil {
			snapshot = max(snapshot, info.Size())
		}
	}
	return need + snapshot
}
