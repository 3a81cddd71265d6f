package raftlog_test

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
)

// large returns entries with so much data that most of them don't stay in memory.
func large(term, from, to uint64) []*raftpb.Entry {
	all := entries(term, from, to)
	for _, entry := range all {
		entry.Data = append(entry.Data, make([]byte, 2000)...)
	}
	return all
}

func TestLog_readsEntriesBackThatAreNotInMemory(t *testing.T) {
	for name, change := range map[string]func(l *raftlog.Log) error{
		"the key":             (*raftlog.Log).RotateKey,
		"an old snapshot":     func(l *raftlog.Log) error { return l.SaveSnapshot(snapshot(1, 2, "the store")) },
		"a snapshot":          func(l *raftlog.Log) error { return l.SaveSnapshot(snapshot(2, 45, "the store")) },
		"a snapshot, and key": func(l *raftlog.Log) error { must(t, l.SaveSnapshot(snapshot(1, 20, ""))); return l.RotateKey() },
	} {
		t.Run(name, func(t *testing.T) {
			cfg := config(t)
			l := create(t, cfg)
			l.KeepInMemory(20_000)
			must(t, l.Save(hard(1, 7, 4), large(1, 1, 30), true))
			must(t, l.Save(nil, large(1, 31, 40), true))
			must(t, l.Save(hard(2, 7, 25), large(2, 28, 46), true)) // from another leader
			must(t, l.Save(nil, large(2, 47, 48), false))           // not on disk yet
			must(t, change(l))
			must(t, l.Save(nil, large(2, 49, 50), true))
			closeLog(t, l)
			_, state := open(t, cfg)
			want := append(large(1, 1, 27), large(2, 28, 50)...)
			want = want[state.Snapshot.GetMetadata().GetIndex():]
			if !slices.EqualFunc(state.Entries, want, func(a, b *raftpb.Entry) bool { return proto.Equal(a, b) }) {
				t.Errorf("the log contains %d entries, want the %d that were written", len(state.Entries), len(want))
			}
		})
	}
}

func TestKeepAfter_keepsTheEntriesOfTheNextSnapshotBeyondTheLimit(t *testing.T) {
	l := create(t, config(t))
	l.KeepInMemory(5000)
	l.KeepAfter(10)
	must(t, l.Save(hard(1, 7, 30), large(1, 1, 30), true))
	if got := l.FirstInMemory(); got != 11 {
		t.Errorf("the entries from %d on are in memory, want those from 11 on", got)
	}
	l.KeepAfter(30)
	must(t, l.Save(nil, large(1, 31, 31), true))
	if got := l.FirstInMemory(); got != 30 {
		t.Errorf("the entries from %d on are in memory, want the two that fit the limit", got)
	}
}
