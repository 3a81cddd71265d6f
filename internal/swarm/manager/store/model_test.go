package store_test

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/testing/longtest"
)

// model is a simple reference implementation of the store: objects by kind and ID, with linear
// search.
type model map[string]store.Object

func at(o store.Object) string { return fmt.Sprintf("%T/%s", o, o.GetId()) }

func (m model) apply(e store.Event) error {
	old, there := m[at(e.Object)]
	switch {
	case (e.Action == store.Create) == there:
		return fmt.Errorf("%v event of %s, which was in the store before: %v", e.Action, at(e.Object), there)
	case e.Action == store.Update && e.Old != old, e.Action == store.Remove && e.Object != old, e.Action != store.Update && e.Old != nil:
		return fmt.Errorf("%v event of %s: its old object isn't the stored one", e.Action, at(e.Object))
	}
	if e.Action == store.Remove {
		delete(m, at(e.Object))
	} else {
		m[at(e.Object)] = e.Object
	}
	return nil
}

// conflict reports whether another object of o's kind has its name.
func (m model) conflict(o store.Object) bool {
	switch o.(type) {
	case *swarmv1.Node, *swarmv1.Task:
		return false
	}
	name := store.Annotations(o).GetName()
	for _, other := range m {
		if fmt.Sprintf("%T", other) == fmt.Sprintf("%T", o) && other.GetId() != o.GetId() && name != "" && strings.EqualFold(store.Annotations(other).GetName(), name) {
			return true
		}
	}
	return false
}

// found compares the result of a lookup in a view with the model.
func found[T store.Object](t *rapid.T, m model, what string, got iter.Seq[T], is func(T) bool) {
	var ids, want []string
	for o := range got {
		if m[at(o)] != store.Object(o) {
			t.Fatalf("%s returned %s, which differs from the stored object", what, at(o))
		}
		ids = append(ids, o.GetId())
	}
	for _, o := range m {
		if o, ok := o.(T); ok && is(o) {
			want = append(want, o.GetId())
		}
	}
	slices.Sort(ids)
	slices.Sort(want)
	if !slices.Equal(ids, want) {
		t.Fatalf("%s returned %v, want %v", what, ids, want)
	}
}

var (
	someIDs   = []string{"a", "ab", "abcdefgh", "abcdefghi", "abcdefghij", "b", "bb", "c", "d", "e", "f"}
	someNames = []string{"", "web", "WEB", "db", "api", "webs"}
	someRefs  = []string{"", "r1", "r2", "r3"}
	states    = []swarmv1.TaskState{swarmv1.TaskState_NEW, swarmv1.TaskState_RUNNING, swarmv1.TaskState_FAILED}
)

func (m model) check(t *rapid.T, v *store.View) {
	if n := v.Services.Len() + v.Tasks.Len() + v.Nodes.Len() + v.Volumes.Len(); n != len(m) {
		t.Fatalf("view has %d objects, want %d", n, len(m))
	}
	if !slices.IsSortedFunc(slices.Collect(v.Tasks.All()), func(a, b *swarmv1.Task) int { return strings.Compare(a.Id, b.Id) }) {
		t.Fatal("Tasks.All is not sorted")
	}
	found(t, m, "Unordered", v.Tasks.Unordered(), func(*swarmv1.Task) bool { return true })
	found(t, m, "All", v.Tasks.All(), func(*swarmv1.Task) bool { return true })
	for _, id := range append(someIDs, "abcdefghijk", "") {
		if want, _ := m["*swarmv1.Task/"+id].(*swarmv1.Task); v.Tasks.Get(id) != want {
			t.Fatalf("Get(%q) = %v", id, v.Tasks.Get(id))
		}
		found(t, m, "Prefix "+id, v.Tasks.Prefix(id), func(o *swarmv1.Task) bool { return strings.HasPrefix(o.Id, id) })
	}
	for _, name := range someNames {
		got := v.Services.ByName(name)
		found(t, m, "ByName "+name, func(yield func(*swarmv1.Service) bool) { _ = got == nil || yield(got) },
			func(o *swarmv1.Service) bool { return name != "" && strings.EqualFold(o.Spec.Annotations.Name, name) })
		found(t, m, "NamePrefix "+name, v.Services.NamePrefix(name),
			func(o *swarmv1.Service) bool {
				return strings.HasPrefix(strings.ToLower(o.Spec.Annotations.Name), strings.ToLower(name))
			})
	}
	for _, r := range someRefs {
		secret := func(spec *swarmv1.TaskSpec) bool {
			return slices.ContainsFunc(spec.GetContainer().GetSecrets(), func(s *swarmv1.SecretReference) bool { return s.SecretId == r })
		}
		found(t, m, "services BySecret", v.Services.BySecret(r), func(o *swarmv1.Service) bool { return secret(o.Spec.Task) })
		found(t, m, "ByService", v.Tasks.ByService(r), func(o *swarmv1.Task) bool { return o.ServiceId == r })
		for _, slot := range []uint64{0, 1, 2, 1<<24 + 1} {
			found(t, m, "BySlot", v.Tasks.BySlot(r, slot), func(o *swarmv1.Task) bool { return o.ServiceId == r && o.Slot == slot })
		}
		if got, want := v.Tasks.Count(r, 0), m.count(r); got != want {
			t.Fatalf("Count(%q) = %+v, want %+v", r, got, want)
		}
		found(t, m, "ByNode", v.Tasks.ByNode(r), func(o *swarmv1.Task) bool { return o.NodeId == r })
		found(t, m, "ByGroup", v.Volumes.ByGroup(r), func(o *swarmv1.Volume) bool { return o.Spec.Group == r })
		found(t, m, "ByHostname", v.Nodes.ByHostname(r), func(o *swarmv1.Node) bool { return o.Description.GetHostname() == r })
	}
	for role := range swarmv1.NodeRole(2) {
		found(t, m, "ByRole", v.Nodes.ByRole(role), func(o *swarmv1.Node) bool { return o.Role == role })
	}
}

func (m model) count(service string) (c store.TaskCounts) {
	for _, o := range m {
		switch task, ok := o.(*swarmv1.Task); {
		case !ok || task.ServiceId != service || task.DesiredState > swarmv1.TaskState_COMPLETE:
		case task.Status.State == swarmv1.TaskState_RUNNING:
			c.Running++
		case task.Status.State == swarmv1.TaskState_COMPLETE:
			c.Complete++
		default:
			c.Other++
		}
	}
	return c
}

func drawObject(t *rapid.T) store.Object {
	id := rapid.SampledFrom(someIDs).Draw(t, "id")
	ref := rapid.SampledFrom(someRefs)
	annotations := &swarmv1.Annotations{Name: rapid.SampledFrom(someNames).Draw(t, "name"), Labels: map[string]string{"x": "1", "y": "2", "z": "3"}}
	spec := func() *swarmv1.TaskSpec {
		var secrets []*swarmv1.SecretReference
		for _, s := range rapid.SliceOfN(ref, 0, 3).Draw(t, "secrets") {
			secrets = append(secrets, &swarmv1.SecretReference{SecretId: s})
		}
		return &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Secrets: secrets}}}
	}
	switch rapid.IntRange(0, 3).Draw(t, "kind") {
	case 0:
		return &swarmv1.Service{Id: id, Spec: &swarmv1.ServiceSpec{Annotations: annotations, Task: spec()}}
	case 1:
		return &swarmv1.Task{
			Id: id, ServiceId: ref.Draw(t, "service"), NodeId: ref.Draw(t, "node"), Slot: uint64(rapid.IntRange(0, 2).Draw(t, "slot")), Spec: spec(),
			DesiredState: rapid.SampledFrom(states).Draw(t, "desired"), Status: &swarmv1.TaskStatus{State: rapid.SampledFrom(states).Draw(t, "state")},
		}
	case 2:
		return &swarmv1.Node{
			Id: id, Role: swarmv1.NodeRole(rapid.IntRange(0, 1).Draw(t, "role")),
			Description: &swarmv1.NodeDescription{Hostname: ref.Draw(t, "hostname")},
		}
	default:
		annotations.Indices = []*swarmv1.IndexEntry{{Key: "key", Val: ref.Draw(t, "value")}, {Key: "key", Val: ref.Draw(t, "value")}}
		return &swarmv1.Volume{Id: id, Spec: &swarmv1.VolumeSpec{Annotations: annotations, Group: ref.Draw(t, "group")}}
	}
}

// try makes one change in a transaction, and checks that the store accepts it exactly if the model
// does.
func (m model) try(t *rapid.T, tx *store.Tx) {
	o := drawObject(t)
	old, there := m[at(o)]
	var got, want error
	event := store.Event{Object: o}
	switch rapid.IntRange(0, 3).Draw(t, "change") {
	case 0:
		event.Action = store.Create
		if got = tx.Create(o); there {
			want = store.ErrExist
		} else if m.conflict(o) {
			want = store.ErrNameConflict
		}
	case 1, 2:
		event.Action, event.Old = store.Update, old
		stale := rapid.IntRange(0, 9).Draw(t, "stale") == 0
		if there {
			o.ProtoReflect().Set(o.ProtoReflect().Descriptor().Fields().ByName("meta"), old.ProtoReflect().Get(o.ProtoReflect().Descriptor().Fields().ByName("meta")))
			if stale {
				o.ProtoReflect().Clear(o.ProtoReflect().Descriptor().Fields().ByName("meta"))
			}
		}
		if got = tx.Update(o); !there {
			want = store.ErrNotExist
		} else if stale {
			want = store.ErrSequenceConflict
		} else if m.conflict(o) {
			want = store.ErrNameConflict
		}
	case 3:
		event.Action, event.Object = store.Remove, old
		if got = tx.Delete(o); !there {
			want = store.ErrNotExist
		}
	}
	if !errors.Is(got, want) {
		t.Fatalf("%v of %s: got error %v, want %v", event.Action, at(o), got, want)
	}
	if want == nil {
		if err := m.apply(event); err != nil {
			t.Fatal(err)
		}
	}
}

func TestStore_matchesTheModel(t *testing.T) {
	refused := errors.New("changed my mind")
	longtest.Check(t, func(t *rapid.T) {
		raft := &fakeRaft{}
		leader, follower := store.New(), store.New()
		leader.Lead(raft, 0)
		_, watch := leader.Watch()
		_, behind := follower.Watch()
		now, told, toldBehind := model{}, model{}, model{}
		version := uint64(0)
		for range rapid.IntRange(1, 12).Draw(t, "transactions") {
			next := maps.Clone(now)
			abort := rapid.IntRange(0, 5).Draw(t, "abort") == 0
			err := leader.Update(t.Context(), func(tx *store.Tx) error {
				for range rapid.IntRange(1, 8).Draw(t, "changes") {
					next.try(t, tx)
				}
				next.check(t, tx.View)
				if abort {
					return refused
				}
				return nil
			})
			if abort {
				if !errors.Is(err, refused) {
					t.Fatal(err)
				}
			} else if err != nil {
				t.Fatal(err)
			} else {
				now = next
			}
			now.check(t, leader.View())
		}
		raft.replicate(t, follower)
		last, cancel := ended()
		defer cancel()
		for c, err := watch.Next(last); err == nil; c, err = watch.Next(last) {
			other, err := behind.Next(last)
			if err != nil || other.Version != c.Version || c.Version <= version || len(other.Events) != len(c.Events) {
				t.Fatalf("got commit %v from the leader, but %v from the follower (%v)", c, other, err)
			}
			version = c.Version
			for i, e := range c.Events {
				if err := errors.Join(told.apply(e), toldBehind.apply(other.Events[i])); err != nil {
					t.Fatal(err)
				}
				if e.Action != store.Remove && e.Object.GetMeta().GetVersion().GetIndex() != version {
					t.Fatalf("%s in commit %d has the version %v", at(e.Object), version, e.Object.GetMeta())
				}
			}
		}
		if !maps.Equal(told, now) {
			t.Fatal("the watched events result in another state than that of the store")
		}
		toldBehind.check(t, follower.View())

		var snapshot bytes.Buffer
		if n, err := leader.View().WriteTo(&snapshot); err != nil || n != int64(snapshot.Len()) || n != leader.View().Size() {
			t.Fatalf("WriteTo = %d, %v; Size is %d, written are %d", n, err, leader.View().Size(), snapshot.Len())
		}
		if err := proto.Unmarshal(snapshot.Bytes(), &swarmv1.StoreSnapshot{}); err != nil {
			t.Fatal(err)
		}
		restored := store.New()
		if err := restored.Restore(&snapshot); err != nil {
			t.Fatal(err)
		}
		for name, other := range map[string]*store.View{"follower": follower.View(), "restored store": restored.View()} {
			if other.Hash() != leader.View().Hash() || other.Version() != leader.View().Version() {
				t.Fatalf("the %s differs from the leader's store", name)
			}
		}
	})
}
