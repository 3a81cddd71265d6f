package raft

import (
	"io"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// Log is the raft log on disk, implemented by *raftlog.Log. After an error all its methods fail.
type Log interface {
	Save(hs *raftpb.HardState, entries []*raftpb.Entry, sync bool) error
	SaveSnapshot(s *raftpb.Snapshot) error
	WriteSnapshot(meta *raftpb.SnapshotMetadata, write func(io.Writer) error) error
	KeepAfter(index uint64)
	// Probe tests the disk with a write. It may be called during the other methods, and its error is not permanent.
	Probe() error
}

// disk persists the messages of the core. Its methods must not be called concurrently.
type disk struct {
	log     Log
	memory  *memoryLog
	restore func(*raftpb.Snapshot) error // restores the store from a snapshot

	term, vote uint64 // as last saved
	farewell   bool   // the next write must be synced; see core.holdFarewell
}

// write persists all messages with one sync, and returns the responses that may be sent after it.
// If a later message replaces entries of an earlier one, only the later ones are written: the
// responses about the others are valid anyway.
func (d *disk) write(batch []*raftpb.Message) ([]*raftpb.Message, error) {
	var responses []*raftpb.Message
	var hard *raftpb.HardState
	var entries []*raftpb.Entry
	for _, m := range batch {
		if s := m.GetSnapshot(); !raft.IsEmptySnap(s) {
			if err := d.save(hard, entries); err != nil {
				return nil, err
			}
			hard, entries = nil, nil
			if err := d.saveSnapshot(s); err != nil {
				return nil, err
			}
		}
		if m.Term != nil && m.Vote != nil && m.Commit != nil {
			hard = &raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
		}
		if next := m.GetEntries(); len(next) > 0 {
			for len(entries) > 0 && entries[len(entries)-1].GetIndex() >= next[0].GetIndex() {
				entries = entries[:len(entries)-1]
			}
			entries = append(entries, next...)
		}
		for _, r := range m.GetResponses() {
			d.farewell = d.farewell || hasCommitIndex(r)
		}
		responses = append(responses, m.GetResponses()...)
	}
	return responses, d.save(hard, entries)
}

func (d *disk) save(hard *raftpb.HardState, entries []*raftpb.Entry) error {
	if hard == nil && len(entries) == 0 {
		return nil
	}
	sync := len(entries) > 0 || d.farewell
	d.farewell = false
	if hard != nil {
		sync = sync || hard.GetTerm() != d.term || hard.GetVote() != d.vote
		d.term, d.vote = hard.GetTerm(), hard.GetVote()
	}
	if err := d.log.Save(hard, entries, sync); err != nil {
		return err
	}
	return d.memory.Append(entries)
}

// saveSnapshot stores a snapshot from the leader. It must be on disk before the store is restored.
func (d *disk) saveSnapshot(s *raftpb.Snapshot) error {
	if err := d.log.SaveSnapshot(s); err != nil {
		return err
	}
	if err := d.memory.ApplySnapshot(&raftpb.Snapshot{Metadata: s.GetMetadata()}); err != nil {
		return err
	}
	return d.restore(s)
}
