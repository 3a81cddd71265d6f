package swarmstate_test

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/swarm/api/swarmapi/swarmtest"
	"github.com/skep/skep/internal/swarm/api/swarmstate"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/node"
)

func TestVolume(t *testing.T) {
	n, since := swarmtest.New(t), time.Unix(1000, 0)
	stored := func(r localvolume.Record) *state.VolumeRecord {
		t.Helper()
		r.Name = "data"
		if err := n.Store.Update(t.Context(), func(tx *store.Tx) error { return volumes.Put(tx, &r) }); err != nil {
			t.Fatal(err)
		}
		return swarmstate.New(manager{n}).Volume("data")
	}
	a, b := localvolume.Node{ID: "a", Hostname: "n1"}, localvolume.Node{ID: "b", Hostname: "n2"}
	got := stored(localvolume.Record{
		State: localvolume.Placed, Node: a, Move: &localvolume.Move{To: b},
		Copies: []localvolume.Copy{
			{Node: b, Origin: localvolume.Moved, Since: since},
			{Node: localvolume.Node{ID: "c"}, Origin: localvolume.Separate, Since: since},
		},
	})
	want := &state.VolumeRecord{
		NodeID: "a", NodeName: "n1", TargetID: "b", TargetName: "n2",
		Copies: map[string]state.VolumeCopy{"b": {NodeName: "n2", Superseded: since}, "c": {NodeName: "c"}},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	for _, s := range []localvolume.State{localvolume.Missing, localvolume.Ambiguous} {
		got := stored(localvolume.Record{State: s, Node: a})
		if got.NodeID != "" || !strings.Contains(got.Undecided, "skep volume use data") {
			t.Errorf("%s: got %+v", s, got)
		}
	}
	got = stored(localvolume.Record{State: localvolume.Placed, Node: a, Copies: []localvolume.Copy{{Node: b, Rival: true}}})
	if !strings.Contains(got.Undecided, "n2/data") {
		t.Errorf("with a rival copy: got %+v", got)
	}
	for _, s := range []localvolume.State{localvolume.New, localvolume.Shared} {
		if got := stored(localvolume.Record{State: s}); got != nil {
			t.Errorf("%s: got %+v, want no record", s, got)
		}
	}
}

func TestVolumeRemoved_endsTheRecordWithItsLastCopy(t *testing.T) {
	n := swarmtest.New(t)
	n.Set(node.Local{State: node.Active, Manager: true}, nil)
	r := &localvolume.Record{Name: "db", State: localvolume.Placed, Node: localvolume.Node{ID: "a", Hostname: "n1"}}
	for _, service := range []string{"one", "two"} {
		r.AddCopy(localvolume.Copy{Node: localvolume.Node{ID: "b"}, Origin: localvolume.Separate, Service: service})
	}
	if err := n.Store.Update(t.Context(), func(tx *store.Tx) error { return volumes.Put(tx, r) }); err != nil {
		t.Fatal(err)
	}
	s := swarmstate.New(manager{n})
	for _, from := range []string{"b", "a"} {
		ended, err := s.VolumeRemoved(t.Context(), "db", []string{from}, false)
		left := s.Volume("db")
		if last := from == "a"; err != nil || ended != last || (left == nil) != last {
			t.Fatalf("removed from %s: got %t, %v", from, ended, err)
		}
		if left != nil && len(left.Copies) > 0 {
			t.Errorf("copies are left: %v", left.Copies)
		}
	}
}
