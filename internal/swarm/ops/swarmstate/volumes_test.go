package swarmstate_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/node/swarmtest"
	"github.com/skep/skep/internal/swarm/ops/swarmstate"
)

func TestVolume(t *testing.T) {
	n, since := swarmtest.New(t), time.Unix(1000, 0)
	err := n.Store.Update(t.Context(), func(tx *store.Tx) error { return tx.Create(&swarmv1.Node{Id: "a"}) })
	if err != nil {
		t.Fatal(err)
	}
	stored := func(r localvolume.Record) *state.VolumeRecord {
		t.Helper()
		r.Name = "data"
		if err := n.Store.Update(t.Context(), func(tx *store.Tx) error { return records.Put(tx, &r) }); err != nil {
			t.Fatal(err)
		}
		return swarmstate.New(manager{n}, nil).Volume("data")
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
		Copies: map[string]state.VolumeCopy{"b": {NodeName: "n2"}, "c": {NodeName: "c"}},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	for reason, r := range map[string]localvolume.Record{
		"vanished from node n1": {State: localvolume.Missing, Node: a},
		"use data NODE":         {State: localvolume.Ambiguous},
		"several nodes":         {State: localvolume.Placed, Node: a, Copies: []localvolume.Copy{{Node: b, Rival: true}}},
		"not all nodes":         {State: localvolume.Placed, Node: a, Unverified: true},
		"n2, which was removed": {State: localvolume.Placed, Node: b},
	} {
		if got := stored(r); !strings.Contains(got.Undecided, reason) {
			t.Errorf("got %+v, want the reason %q", got, reason)
		}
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
	if err := n.Store.Update(t.Context(), func(tx *store.Tx) error { return records.Put(tx, r) }); err != nil {
		t.Fatal(err)
	}
	s := swarmstate.New(manager{n}, nil)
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

// tokenOnNode is a node that has each volume with this token.
type tokenOnNode struct {
	localvolume.Engines
	token string
}

func (n tokenOnNode) Inspect(context.Context, string, string) (localvolume.Facts, error) {
	return localvolume.Facts{Exists: true, KeepsData: true, Token: n.token}, nil
}

func TestCheckHome_comparesTheToken(t *testing.T) {
	n := swarmtest.New(t)
	r := &localvolume.Record{Name: "db"}
	r.Place(localvolume.Node{ID: "a"}, true)
	r.Token = "recorded"
	if err := n.Store.Update(t.Context(), func(tx *store.Tx) error { return records.Put(tx, r) }); err != nil {
		t.Fatal(err)
	}
	for token, matches := range map[string]bool{"recorded": true, "": true, "other": false} {
		err := swarmstate.New(manager{n}, tokenOnNode{token: token}).CheckHome(t.Context(), "db")
		if (err == nil) != matches {
			t.Errorf("with the token %q: %v", token, err)
		}
	}
}
