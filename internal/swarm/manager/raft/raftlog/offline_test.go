package raftlog_test

import (
	"errors"
	"strings"
	"sync"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
)

func member(id uint64, node string) *swarmv1.RaftMember {
	return &swarmv1.RaftMember{RaftId: id, NodeId: node, Addr: node + ":2377"}
}

func storeSnapshot(t *testing.T, term, index uint64, removed []uint64, members ...*swarmv1.RaftMember) *raftpb.Snapshot {
	t.Helper()
	data, err := proto.Marshal(&swarmv1.Snapshot{
		Membership: &swarmv1.ClusterSnapshot{Members: members, Removed: removed},
		Store:      &swarmv1.StoreSnapshot{Nodes: []*swarmv1.Node{{Id: "node7"}}},
	})
	must(t, err)
	s := snapshot(term, index, string(data))
	s.Metadata.ConfState.Voters = nil
	for _, m := range members {
		s.Metadata.ConfState.Voters = append(s.Metadata.ConfState.Voters, m.RaftId)
	}
	return s
}

func confChange(t *testing.T, term, index uint64, kind raftpb.ConfChangeType, m *swarmv1.RaftMember) *raftpb.Entry {
	t.Helper()
	change := &raftpb.ConfChange{Type: &kind, NodeId: &m.RaftId}
	if kind != raftpb.ConfChangeRemoveNode {
		context, err := proto.Marshal(m)
		must(t, err)
		change.Context = context
	}
	data, err := proto.Marshal(change)
	must(t, err)
	return &raftpb.Entry{Type: raftpb.EntryConfChange.Enum(), Term: &term, Index: &index, Data: data}
}

// aCluster returns the log of node7. Its snapshot has the members a and b; later entries remove b
// and add c. Its last entries may not be committed.
func aCluster(t *testing.T) raftlog.Config {
	t.Helper()
	cfg := config(t)
	l := create(t, cfg)
	must(t, l.SaveSnapshot(storeSnapshot(t, 2, 10, []uint64{4}, me, member(1, "a"), member(2, "b"))))
	must(t, l.Save(hard(2, 1, 12), []*raftpb.Entry{
		confChange(t, 2, 11, raftpb.ConfChangeRemoveNode, member(2, "b")),
		confChange(t, 2, 12, raftpb.ConfChangeAddNode, member(3, "c")),
	}, true))
	must(t, l.Save(nil, entries(2, 13, 15), true))
	closeLog(t, l)
	return cfg
}

func TestRecovery_summarizesTheLog(t *testing.T) {
	r, err := raftlog.NewRecovery(aCluster(t), "")
	must(t, err)
	must(t, r.Close())
	report := r.Report
	equal(t, report, &raftlog.Report{
		Me: me, Members: []*swarmv1.RaftMember{member(1, "a"), member(3, "c"), me},
		Term: 2, Snapshot: 10, Last: 15, Unconfirmed: 3,
	})
	for _, part := range []string{"node7 (10.0.0.7:2377)", "entries up to 15", "the last 3", "c (c:2377)"} {
		if !strings.Contains(report.String(), part) {
			t.Errorf("%q is missing in:\n%s", part, report)
		}
	}
}

func TestRecovery_keepsUnconfirmedEntriesAndRemovesTheOthers(t *testing.T) {
	cfg := aCluster(t)
	before, err := raftlog.Read(cfg)
	must(t, err)
	r, err := raftlog.NewRecovery(cfg, "10.9.9.9:2377")
	must(t, err)
	for _, part := range []string{"includes the last 3", "a (a:2377) is removed from the managers", "c (c:2377) is removed"} {
		if !strings.Contains(r.String(), part) {
			t.Errorf("%q is missing in:\n%s", part, r)
		}
	}
	if _, err := raftlog.NewRecovery(cfg, ""); !errors.Is(err, raftlog.ErrInUse) {
		t.Errorf("a second concurrent recovery: got error %v, want ErrInUse", err)
	}
	must(t, r.Close())
	dry, err := raftlog.Read(cfg)
	must(t, err)
	equal(t, dry, before)

	r, err = raftlog.NewRecovery(cfg, "10.9.9.9:2377")
	must(t, err)
	must(t, r.Apply())
	must(t, r.Close())
	moved := proto.CloneOf(me)
	moved.Addr = "10.9.9.9:2377"
	_, after := open(t, cfg)
	equal(t, after.HardState, hard(2, 1, 18))
	equal(t, after.Entries, append(before.Entries,
		confChange(t, 2, 16, raftpb.ConfChangeUpdateNode, moved),
		confChange(t, 2, 17, raftpb.ConfChangeRemoveNode, member(1, "a")),
		confChange(t, 2, 18, raftpb.ConfChangeRemoveNode, member(3, "c")),
	))
}

func TestNewRecovery_refusesEmptyLogsAndRemovedManagers(t *testing.T) {
	cfg := config(t)
	l := create(t, cfg)
	closeLog(t, l)
	if _, err := raftlog.NewRecovery(cfg, ""); err == nil || !strings.Contains(err.Error(), "empty") {
		t.Errorf("NewRecovery with an empty log: got error %v", err)
	}
	cfg = aCluster(t)
	l, _ = open(t, cfg)
	must(t, l.Save(nil, []*raftpb.Entry{confChange(t, 2, 16, raftpb.ConfChangeRemoveNode, me)}, true))
	closeLog(t, l)
	if _, err := raftlog.NewRecovery(cfg, ""); err == nil || !strings.Contains(err.Error(), "was removed") {
		t.Errorf("NewRecovery on a removed manager: got error %v", err)
	}
}

func TestRestore_makesAClusterOfOneWithTheOldStore(t *testing.T) {
	cfg := config(t)
	old := storeSnapshot(t, 3, 50, []uint64{4}, member(1, "a"), member(2, "b"))
	if err := raftlog.Restore(cfg, member(2, "b"), old); err == nil {
		t.Error("Restore accepted a Raft ID of the old cluster")
	}
	must(t, raftlog.Restore(cfg, me, old))
	if err := raftlog.Restore(cfg, me, old); !errors.Is(err, raftlog.ErrExist) {
		t.Errorf("a second Restore: got error %v, want ErrExist", err)
	}
	_, state := open(t, cfg)
	equal(t, state, &raftlog.State{Member: me, HardState: hard(3, 0, 50), Snapshot: storeSnapshot(t, 3, 50, []uint64{4, 1, 2}, me)})
}

func TestRead_worksWhileAManagerWrites(t *testing.T) {
	cfg := config(t)
	l := create(t, cfg)
	must(t, l.Save(hard(1, 7, 0), entries(1, 1, 1), true))
	var writer sync.WaitGroup
	stop := make(chan struct{})
	writer.Go(func() {
		for i := uint64(2); ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			err := l.Save(hard(1, 7, i-1), entries(1, i, i), true)
			if err == nil && i%50 == 0 {
				err = l.SaveSnapshot(snapshot(1, i-10, "the store"))
			}
			if err != nil {
				t.Error(err)
				return
			}
		}
	})
	last := uint64(0)
	for last < 300 { // some snapshots later
		state, err := raftlog.Read(cfg)
		if err != nil {
			t.Error(err)
			break
		}
		now := state.Snapshot.GetMetadata().GetIndex() + uint64(len(state.Entries))
		if now < last {
			t.Errorf("the last index went back from %d to %d", last, now)
		}
		last = now
	}
	close(stop)
	writer.Wait()
}
