package doctor

import (
	"strings"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

func TestFailover_isNewsForADayAndItsOldCopyAFaultUntilItIsGone(t *testing.T) {
	copied := time.Date(2027, 1, 1, 3, 10, 0, 0, time.UTC)
	f := localvolume.Failover{
		ID: "f", Owner: "stack shop", From: localvolume.Node{ID: "n1"}, To: localvolume.Node{ID: "n2"}, IsAutomatic: true,
		DataTime: copied, LastContact: copied.Add(40 * time.Second), At: copied.Add(95 * time.Second),
	}
	f.SetVolumes([]string{"db", "/srv/up", "unseen", "/back"})
	s := storetest.New(t)
	err := s.Update(t.Context(), func(tx *store.Tx) error {
		back := &localvolume.Record{Name: "/back", State: localvolume.Placed, Node: f.From}
		if err := tx.Create(&swarmv1.Node{Id: "n1"}); err != nil {
			return err
		}
		if err := records.Put(tx, back); err != nil {
			return err
		}
		for name, place := range map[string]string{"db": "db", "/srv/up": "/srv/up", "unseen": ""} {
			r := &localvolume.Record{Name: name, Owner: "shop_db", Stack: "shop", State: localvolume.Placed, Node: f.To}
			r.AddCopy(localvolume.Copy{Node: f.From, Place: place, Origin: localvolume.Abandoned, Since: f.At})
			if err := records.Put(tx, r); err != nil {
				return err
			}
		}
		return records.PutJSON(tx, localvolume.FailoverKind, f.ID, f)
	})
	if err != nil {
		t.Fatal(err)
	}
	_, notes := failoverFindings(s.View(), f.At)
	if len(notes) != 1 || !notes[0].IsEvent || !strings.Contains(notes[0].Cause, "written from 2027-01-01 03:10:00 UTC until") {
		t.Errorf("the notes are %+v", notes)
	}
	const remedy = "--node n1 -o older-f.tar /srv/up db. Then run docker volume rm n1/db, and delete or move /srv/up on n1."
	faults, notes := failoverFindings(s.View(), f.At.Add(25*time.Hour))
	if len(notes) > 0 || len(faults) != 1 || !strings.HasSuffix(faults[0].Remedy, remedy) || !faults[0].DeletesData {
		t.Errorf("a day later, the faults are %+v, and the notes %+v", faults, notes)
	}
}

func TestFailover_isNoAdviceOnceTheDataHasFailedOverAgain(t *testing.T) {
	now := time.Now()
	s := storetest.New(t)
	err := s.Update(t.Context(), func(tx *store.Tx) error {
		n1 := localvolume.Node{ID: "n1"}
		n2 := localvolume.Node{ID: "n2"}
		first := localvolume.Failover{ID: "first", Owner: "stack shop", From: n1, To: n2, At: now.Add(-time.Hour), IsAutomatic: true}
		if err := records.PutJSON(tx, localvolume.FailoverKind, first.ID, first); err != nil {
			return err
		}
		second := localvolume.Failover{ID: "second", Owner: "stack shop", From: n2, To: n1, At: now, IsAutomatic: true}
		return records.PutJSON(tx, localvolume.FailoverKind, second.ID, second)
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, notes := failoverFindings(s.View(), now); len(notes) != 1 || notes[0].Subject != "failover second" {
		t.Errorf("the notes are %+v", notes)
	}
}

func TestLostMajority_namesTheStacksThatLackTheirStandbysNode(t *testing.T) {
	l := localvolume.Lease{ID: "l", Home: localvolume.Node{ID: "n1"}, Witness: localvolume.Node{ID: "n2"}, Volumes: []string{"db"}}
	s := storetest.New(t)
	err := s.Update(t.Context(), func(tx *store.Tx) error {
		if err := records.Put(tx, &localvolume.Record{Name: "db", Stack: "shop"}); err != nil {
			return err
		}
		return records.PutJSON(tx, localvolume.LeaseKind, l.ID, l)
	})
	if err != nil {
		t.Fatal(err)
	}
	for silent, want := range map[string]bool{"n2": true, "n3": false} {
		members := []Member{{ID: silent, Manager: true}}
		report := Diagnose(Facts{Nodes: members, Swarm: &SwarmFacts{WithoutLeader: leaseOutages(s.View(), members)}})
		if cause := report.Findings[0].Cause; strings.Contains(cause, "stack shop is probably down") != want {
			t.Errorf("without %s: %s", silent, cause)
		}
	}
}

func TestLeftovers_neverNameCurrentData(t *testing.T) {
	home := localvolume.Node{ID: "n1", Hostname: "n1"}
	other := localvolume.Node{ID: "n2", Hostname: "n2"}
	for older, current := range map[string]string{"/srv/shop": "/srv/shop/uploads", "db.older-20270101-031000": "db.older-20270101-031000"} {
		r := &localvolume.Record{Name: "db", Owner: "web", State: localvolume.Placed, Node: home}
		r.AddCopy(localvolume.Copy{Node: other, Place: older, Origin: localvolume.Replaced})
		inUse := &localvolume.Record{Name: current, Owner: "archive", State: localvolume.Placed, Node: other}
		if found := findLeftovers(stateWith(t, r, inUse)); len(found) > 0 {
			t.Errorf("with the current data %s, the advice is %q", current, found[0].note().Remedy)
		}
	}
}
