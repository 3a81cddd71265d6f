package raft

import (
	"bytes"
	"io"
	"maps"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"
	"pgregory.net/rapid"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/testing/longtest"
)

func TestConfiguration_keepsAMemberAndNeverReusesIDs(t *testing.T) {
	longtest.Check(t, func(t *rapid.T) {
		c := newConfiguration(&swarmv1.ClusterSnapshot{Members: []*swarmv1.RaftMember{{RaftId: 1, NodeId: "first"}}}, nil)
		removed := map[uint64]bool{}
		for range 30 {
			change := &raftpb.ConfChange{
				Type:   rapid.SampledFrom([]raftpb.ConfChangeType{raftpb.ConfChangeAddNode, raftpb.ConfChangeRemoveNode, raftpb.ConfChangeUpdateNode}).Draw(t, "type").Enum(),
				NodeId: new(rapid.Uint64Range(0, 5).Draw(t, "id")),
			}
			before := len(c.members)
			c = c.apply(change)
			if len(c.members) == 0 {
				t.Fatal("the configuration has no members")
			}
			if change.GetType() == raftpb.ConfChangeRemoveNode && len(c.members) < before {
				removed[change.GetNodeId()] = true
			}
			for id := range removed {
				if c.members[id] != nil {
					t.Fatalf("the removed member %d is in the configuration again", id)
				}
			}
			if !maps.Equal(c.removed, removed) {
				t.Fatalf("removed are %v, want %v", c.removed, removed)
			}
		}
	})
}

func TestSnapshot_isEncodedLikeTheProtobufMessage(t *testing.T) {
	at := &checkpoint{
		index: 9, term: 2, store: fakeView{7, map[string]string{"a": "1", "b": "2"}},
		config: newConfiguration(&swarmv1.ClusterSnapshot{
			Members: []*swarmv1.RaftMember{{RaftId: 3, NodeId: "three"}, {RaftId: 1 << 60, NodeId: "large"}}, Removed: []uint64{5, 1 << 61},
		}, nil),
	}
	var data bytes.Buffer
	if _, err := at.WriteTo(&data); err != nil {
		t.Fatal(err)
	}
	if int64(data.Len()) != at.Size() {
		t.Fatalf("%d bytes, announced %d", data.Len(), at.Size())
	}
	whole := &swarmv1.Snapshot{}
	if err := proto.Unmarshal(data.Bytes(), whole); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(at.config.snapshot(), whole.GetMembership(), protocmp.Transform()); diff != "" {
		t.Error(diff)
	}
	if n := len(whole.GetStore().GetSecrets()); n != 3 {
		t.Errorf("%d objects in the store, want 3", n)
	}
	parts, err := splitSnapshot(data.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(whole.GetMembership(), parts.membership, protocmp.Transform()); diff != "" {
		t.Error(diff)
	}
	store, err := io.ReadAll(parts.reader())
	if err != nil || !bytes.Equal(store, at.store.(fakeView).bytes()) {
		t.Errorf("the store in the split snapshot differs: %v", err)
	}
}

func TestSnapshotDue_countsEntriesAndBytes(t *testing.T) {
	own := &swarmv1.RaftConfig{SnapshotInterval: 100, LogEntriesForSlowFollowers: 300}
	for _, c := range []struct {
		name    string
		cluster *swarmv1.RaftConfig
		entries uint64
		bytes   int
		kept    uint64
		due     bool
	}{
		{"few and small", nil, 9_999, 1 << 20, 500, false},
		{"many", nil, 10_000, 1 << 20, 500, true},
		{"many for this cluster", own, 100, 1 << 20, 300, true},
		{"few and large", nil, 60, 64 << 20, 60, true},
		{"more large ones than are kept", nil, 700, 64 << 20, 500, true},
	} {
		if kept, due := snapshotDue(c.cluster, c.entries, c.bytes); kept != c.kept || due != c.due {
			t.Errorf("%s: got due = %v with %d entries to keep, want %v with %d", c.name, due, kept, c.due, c.kept)
		}
	}
}

func FuzzSplitSnapshot(f *testing.F) {
	f.Add([]byte{})
	f.Add([]byte{0x08, 0x01})
	f.Add([]byte{0x12, 0x02, 0x10, 0x05, 0x1a, 0x00})
	f.Fuzz(func(t *testing.T, data []byte) {
		parts, err := splitSnapshot(data)
		if err != nil {
			return
		}
		whole := &swarmv1.Snapshot{}
		if proto.Unmarshal(data, whole) != nil {
			return // the store is decoded later
		}
		if !slices.Equal(parts.membership.GetRemoved(), whole.GetMembership().GetRemoved()) {
			t.Errorf("removed are %v, want %v", parts.membership.GetRemoved(), whole.GetMembership().GetRemoved())
		}
	})
}
