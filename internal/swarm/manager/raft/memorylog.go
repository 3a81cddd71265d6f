package raft

import (
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// memoryLog is raft's view of the log: the entries that are on this member's disk and not
// compacted. Snapshots for other members are not stored here: they are encoded while they are sent,
// from the last applied view of the store.
type memoryLog struct {
	*raft.MemoryStorage
	conf         *raftpb.ConfState
	hard         *raftpb.HardState
	latest       atomic.Pointer[checkpoint] // set by the applier
	lastSnapshot *checkpoint                // the last one that raft has requested; used only by the core
}

var _ raft.Storage = (*memoryLog)(nil)

func newMemoryLog(hard *raftpb.HardState, snapshot *raftpb.SnapshotMetadata, entries []*raftpb.Entry) (*memoryLog, error) {
	l := &memoryLog{MemoryStorage: raft.NewMemoryStorage(), hard: hard, conf: raftpb.EnsureConfState(snapshot.GetConfState())}
	if snapshot.GetIndex() > 0 {
		if err := l.ApplySnapshot(&raftpb.Snapshot{Metadata: snapshot}); err != nil {
			return nil, err
		}
	}
	return l, l.Append(entries)
}

// InitialState returns the state at the start.
func (l *memoryLog) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	return l.hard, l.conf, nil
}

// Snapshot returns only the metadata; the data is encoded when the snapshot is sent.
func (l *memoryLog) Snapshot() (*raftpb.Snapshot, error) {
	c := l.latest.Load()
	if c == nil || c.index == 0 {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	l.lastSnapshot = c
	return &raftpb.Snapshot{Metadata: c.metadata()}, nil
}

// outgoingSnapshot is a message with a snapshot, and the snapshot's data.
type outgoingSnapshot struct {
	message *raftpb.Message
	data    *checkpoint
}

func (l *memoryLog) outgoing(m *raftpb.Message) outgoingSnapshot {
	m.Snapshot.Metadata = l.lastSnapshot.metadata()
	return outgoingSnapshot{message: m, data: l.lastSnapshot}
}

const (
	// These are the most bytes of applied entries in memory, whatever the cluster's settings. A member that is further
	// behind receives a snapshot. maxRetained applies on a leader, to entries that a member still lacks.
	maxRetained   = 32 << 20
	usualRetained = 8 << 20
	// maxRetainedAlone replaces usualRetained in a cluster with a single member.
	maxRetainedAlone = 1 << 20
	// Entries are dropped in retainedChunks chunks, or in more if they are large.
	retainedChunks = 8
)

// retention decides which entries to drop when they exceed a number of bytes.
type retention struct {
	chunks []chunk // oldest first
	size   int     // of all chunks
}

type chunk struct {
	end  uint64 // index of its last entry
	size int
}

// add returns the index up to which entries must be dropped to stay within limit bytes, or 0.
func (h *retention) add(index uint64, size, limit int) (drop uint64) {
	h.size += size
	if n := len(h.chunks); n > 0 && h.chunks[n-1].size+size <= limit/retainedChunks {
		h.chunks[n-1] = chunk{index, h.chunks[n-1].size + size}
	} else {
		h.chunks = append(h.chunks, chunk{index, size})
	}
	for h.size > limit {
		drop = h.chunks[0].end
		h.size -= h.chunks[0].size
		h.chunks = h.chunks[1:]
	}
	return drop
}
