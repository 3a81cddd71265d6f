package raftlog

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"

	"go.etcd.io/raft/v3/raftpb"
)

// progress is how far a log has been written. A log whose end is lost looks like one that was never longer,
// so the progress is also stored in a file of its own.
//
// That file is overwritten after each sync of the log, and is synced only by Probe and Close. After a power cut it may
// be behind the log, or torn, but never ahead: if it is, the log has lost acknowledged data.
type progress struct {
	Base, Write uint64 // sequence number of the base, and number of the last write since; they only grow
	Last        uint64 // index of the last entry
	Term, Vote  uint64
}

func progressOf(base, write uint64, log image) progress {
	return progress{
		Base: base, Write: write, Last: log.start.GetIndex() + uint64(len(log.entries)),
		Term: log.hard.GetTerm(), Vote: log.hard.GetVote(),
	}
}

// lossSince describes what a log with the progress p lacks if it once had the progress was, or returns nil.
func (p progress) lossSince(was progress) error {
	// The index alone says nothing: a new leader may replace entries by fewer ones.
	order := cmp.Or(cmp.Compare(p.Base, was.Base), cmp.Compare(p.Write, was.Write), cmp.Compare(p.Last, was.Last))
	switch {
	case order < 0 && p.Last < was.Last:
		return fmt.Errorf("it had entries up to %d, and now ends with entry %d", was.Last, p.Last)
	case order < 0:
		return fmt.Errorf("its last writes are missing, which ended with entry %d", was.Last)
	case p.Term < was.Term, p.Term == was.Term && p.Vote == 0 && was.Vote != 0:
		return fmt.Errorf("its record of the election of term %d is missing", was.Term)
	}
	return nil
}

// restoreVote returns hard with the term and the vote of p, unless it has later ones.
func (p progress) restoreVote(hard *raftpb.HardState) *raftpb.HardState {
	if hard.GetTerm() > p.Term {
		return hard
	}
	return &raftpb.HardState{Term: new(p.Term), Vote: new(p.Vote), Commit: new(hard.GetCommit())}
}

// readProgress returns the stored progress of the log in dir. It is zero if the file is missing or torn.
func readProgress(dir string) (progress, error) {
	data, err := os.ReadFile(filepath.Join(dir, progressFile))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return progress{}, fmt.Errorf("read the progress of the raft log: %w", err)
	}
	var p progress
	n, err := binary.Decode(data, binary.LittleEndian, &p)
	if err != nil || len(data) < n+crc32.Size {
		return progress{}, nil
	}
	if binary.LittleEndian.Uint32(data[n:]) != crc32.Checksum(data[:n], castagnoli) {
		return progress{}, nil
	}
	return p, nil
}

// saveProgress stores the log's progress without waiting for the disk. The caller must hold mu, and must have
// synced the whole log.
func (l *Log) saveProgress() error {
	data, err := binary.Append(nil, binary.LittleEndian, progressOf(l.seq, l.write, l.log))
	if err == nil {
		_, err = l.progress.WriteAt(binary.LittleEndian.AppendUint32(data, crc32.Checksum(data, castagnoli)), 0)
	}
	if err != nil {
		return l.fail(err)
	}
	return nil
}

// Probe tests the disk: it writes the file of the progress again as it is, and syncs it. Unlike a write to the log, that
// needs no room, and its failure is not permanent.
func (l *Log) Probe() error {
	file, err := l.rewriteProgress()
	if err != nil {
		return err
	}
	return file.Sync() // without mu, so that it delays no entry
}

// rewriteProgress is the write of Probe. It returns the file.
func (l *Log) rewriteProgress() (*os.File, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failure != nil {
		return nil, l.failure
	}
	data := make([]byte, binary.Size(progress{})+crc32.Size)
	if _, err := l.progress.ReadAt(data, 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	_, err := l.progress.WriteAt(data, 0)
	return l.progress, err
}
