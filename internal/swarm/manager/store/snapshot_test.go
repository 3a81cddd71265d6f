package store_test

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/iotest"

	"github.com/containerd/errdefs"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

func snapshotOf(t testing.TB, v *store.View) []byte {
	t.Helper()
	var b bytes.Buffer
	if _, err := v.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestRestore_readsSwarmKitsSnapshotsAndKeepsUnknownFields(t *testing.T) {
	unknown := protowire.AppendString(protowire.AppendTag(nil, 99, protowire.BytesType), "from the future")
	node := &swarmv1.Node{Id: "n", Meta: &swarmv1.Meta{Version: &swarmv1.Version{Index: 41}}}
	node.ProtoReflect().SetUnknown(unknown)
	foreign := &swarmv1.StoreSnapshot{Nodes: []*swarmv1.Node{node}, Configs: []*swarmv1.Config{{Id: "c"}}}
	foreign.ProtoReflect().SetUnknown(unknown)
	wire, err := proto.Marshal(foreign)
	if err != nil {
		t.Fatal(err)
	}
	s := store.New()
	if err := s.Restore(iotest.OneByteReader(bytes.NewReader(wire))); err != nil {
		t.Fatal(err)
	}
	if got := s.View(); got.Version() != 41 || !proto.Equal(got.Nodes.Get("n"), node) || got.Configs.Len() != 1 {
		t.Errorf("version %d, node %v", got.Version(), got.Nodes.Get("n"))
	}
	again := &swarmv1.StoreSnapshot{}
	if err := proto.Unmarshal(snapshotOf(t, s.View()), again); err != nil {
		t.Fatal(err)
	}
	if !bytes.Contains(again.ProtoReflect().GetUnknown(), unknown) || !proto.Equal(again.Nodes[0], node) {
		t.Errorf("unknown fields were lost: %v", again)
	}
}

func TestRestore_ofAnInvalidSnapshotChangesNothing(t *testing.T) {
	s := storetest.New(t)
	create(t, s, service("a", "web"), &swarmv1.Node{Id: "n"})
	whole := snapshotOf(t, s.View())
	twice := append(bytes.Clone(whole), whole...)
	for name, r := range map[string]io.Reader{
		"cut":        bytes.NewReader(whole[:len(whole)-1]),
		"twice":      bytes.NewReader(twice),
		"unreadable": iotest.ErrReader(errors.New("disk")),
		"huge":       bytes.NewReader([]byte{0x0a, 0xff, 0xff, 0xff, 0xff, 0x7f}),
	} {
		before := s.View()
		if err := s.Restore(r); err == nil {
			t.Errorf("%s: no error", name)
		}
		if s.View() != before {
			t.Errorf("%s: the store was changed", name)
		}
	}
	create(t, s, service("b", "db"))
}

func TestTasks_shareTheSpecOfTheirServiceOnAllManagers(t *testing.T) {
	raft := &fakeRaft{}
	leader, follower, restored := store.New(), store.New(), store.New()
	leader.Lead(raft, 0)
	spec := func() *swarmv1.TaskSpec {
		return &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: "bee", Labels: map[string]string{"a": "1", "b": "2"}}}}
	}
	network := &swarmv1.Network{Id: "net", Spec: &swarmv1.NetworkSpec{Attachable: true}}
	web := service("web", "web")
	web.Spec.Task = spec()
	create(t, leader, web, network)
	create(t, leader,
		&swarmv1.Task{Id: "1", ServiceId: "web", Spec: spec(), ServiceAnnotations: &swarmv1.Annotations{Name: "web"}, Networks: []*swarmv1.NetworkAttachment{{Network: network}}},
		&swarmv1.Task{Id: "2", ServiceId: "web", Spec: &swarmv1.TaskSpec{ForceUpdate: 1}},
		&swarmv1.Task{Id: "3", ServiceId: "web", Spec: &swarmv1.TaskSpec{ForceUpdate: 1}})
	raft.replicate(t, follower)
	if err := restored.Restore(bytes.NewReader(snapshotOf(t, leader.View()))); err != nil {
		t.Fatal(err)
	}
	if v := follower.View(); v.Tasks.Get("1").Meta.UpdatedAt != v.Tasks.Get("2").Meta.UpdatedAt {
		t.Error("follower: tasks of one transaction have different time stamps in memory")
	}
	for name, v := range map[string]*store.View{"follower": follower.View(), "restored store": restored.View()} {
		task, other, service := v.Tasks.Get("1"), v.Tasks.Get("2"), v.Services.Get("web")
		if task.Spec != service.Spec.Task || task.ServiceAnnotations != service.Spec.Annotations || task.Networks[0].Network != v.Networks.Get("net") {
			t.Errorf("%s: a task has its own copies of its service's spec", name)
		}
		if other.Spec != v.Tasks.Get("3").Spec {
			t.Errorf("%s: two tasks have separate copies of the same previous spec", name)
		}
		if other.Spec.ForceUpdate != 1 || v.Hash() != leader.View().Hash() {
			t.Errorf("%s: a task has lost its own fields", name)
		}
	}
}

func TestWriteTo_returnsErrorsOfTheWriter(t *testing.T) {
	s := storetest.New(t)
	create(t, s, &swarmv1.Config{Id: "c", Spec: &swarmv1.ConfigSpec{Data: make([]byte, 1<<20)}})
	r, w := io.Pipe()
	full := errors.New("disk full")
	_ = r.CloseWithError(full)
	if _, err := s.View().WriteTo(w); !errors.Is(err, full) {
		t.Errorf("got %v", err)
	}
}

// Entries of SwarmKit have no states, and deleted objects have the version of their last update.
func TestApply_splitsForeignEntriesIntoTransactions(t *testing.T) {
	s := store.New()
	_, watch := s.Watch()
	at := func(version uint64) *swarmv1.Meta { return &swarmv1.Meta{Version: &swarmv1.Version{Index: version}} }
	action := func(what swarmv1.StoreActionKind, id string, version uint64) *swarmv1.StoreAction {
		return &swarmv1.StoreAction{Action: what, Target: &swarmv1.StoreAction_Node{Node: &swarmv1.Node{Id: id, Meta: at(version)}}}
	}
	const made, changed, gone = swarmv1.StoreActionKind_STORE_ACTION_CREATE, swarmv1.StoreActionKind_STORE_ACTION_UPDATE, swarmv1.StoreActionKind_STORE_ACTION_REMOVE
	for i, actions := range [][]*swarmv1.StoreAction{
		{action(made, "a", 5), action(made, "b", 5)},
		{action(gone, "a", 5)},
		{action(gone, "b", 5), action(made, "c", 9), action(changed, "c", 9)},
	} {
		if err := s.Apply(uint64(i), &swarmv1.InternalRaftRequest{Action: actions}); err != nil {
			t.Fatal(err)
		}
	}
	for _, want := range []struct {
		version uint64
		events  int
	}{{5, 2}, {6, 1}, {9, 3}} {
		c, err := watch.Next(t.Context())
		if err != nil || c.Version != want.version || len(c.Events) != want.events {
			t.Errorf("got %v, %v; want version %d with %d events", c, err, want.version, want.events)
		}
	}
	before := s.View()
	unfit := &swarmv1.InternalRaftRequest{Action: []*swarmv1.StoreAction{action(made, "d", 10), action(made, "c", 10)}}
	if err := s.Apply(4, unfit); err != nil || s.View() != before {
		t.Errorf("an entry that can't be applied: got error %v, want no error and no change", err)
	}
	newer := &swarmv1.InternalRaftRequest{Action: []*swarmv1.StoreAction{action(made, "d", 10), {Action: made}}}
	if err := s.Apply(5, newer); !errdefs.IsNotImplemented(err) || s.View() != before {
		t.Errorf("an entry of a newer version: got error %v, want NotImplemented", err)
	}
}

func FuzzRestore(f *testing.F) {
	s := storetest.New(f)
	create(f, s, service("a", "web"), &swarmv1.Node{Id: "n"}, &swarmv1.Task{Id: "t", ServiceId: "a"})
	f.Add(snapshotOf(f, s.View()))
	f.Add([]byte{0x0a, 0x00})
	f.Add([]byte{0x02, 0x00}) // field 0
	f.Fuzz(func(t *testing.T, b []byte) {
		s := store.New()
		if s.Restore(bytes.NewReader(b)) != nil || proto.Unmarshal(b, &swarmv1.StoreSnapshot{}) != nil {
			return // proto.Marshal rejects invalid UTF-8, so the hash is not stable
		}
		again := store.New()
		if err := again.Restore(bytes.NewReader(snapshotOf(t, s.View()))); err != nil {
			t.Fatal(err)
		}
		if again.View().Hash() != s.View().Hash() {
			t.Fatal("a restored snapshot of the store differs from it")
		}
	})
}

func FuzzApply(f *testing.F) {
	raft := &fakeRaft{}
	s := store.New()
	s.Lead(raft, 0)
	create(f, s, service("a", "web"), &swarmv1.Node{Id: "n"})
	update(f, s, func(tx *store.Tx) error { return tx.Delete(service("a", "")) })
	for _, entry := range raft.log {
		f.Add(entry)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		req := &swarmv1.InternalRaftRequest{}
		if req.UnmarshalVT(b) != nil {
			return
		}
		s := store.New()
		before := s.View()
		if s.Apply(1, req) != nil && s.View() != before {
			t.Fatal("a failed entry was partly applied")
		}
		if s.View().Version() < before.Version() {
			t.Fatal("the version of the store decreased")
		}
	})
}
