package snapshots

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lib/restic"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

// checked returns the upkeep after a check that began with a record, and has ended with a reading and an error.
func checked(t *testing.T, r snapshot.Record, reading snapshot.Reading, err error) *upkeep {
	t.Helper()
	u := &upkeep{job: &job{catalog: sharedRepository(), recorded: r}, reading: r.Reading}
	check := func(context.Context, snapshot.Reading) (snapshot.Reading, error) { return reading, err }
	if got := u.read(t.Context(), check); !errors.Is(got, err) {
		t.Fatalf("got %v, want %v", got, err)
	}
	return u
}

func TestUpkeep_neverOverwritesDamageThatAnotherManagerHasFound(t *testing.T) {
	healthy := snapshot.Reading{Samples: 3}
	damaged := healthy.Damaged("bad pack")

	r := snapshot.Record{Reading: damaged}
	checked(t, snapshot.Record{Reading: healthy}, healthy.Passed(), nil).storeFindings(&r)
	if r.Reading != damaged {
		t.Errorf("a sample that had passed earlier has left %+v", r.Reading)
	}

	r = snapshot.Record{Reading: healthy.Passed()}
	checked(t, snapshot.Record{Reading: healthy}, damaged, restic.DamageError("bad pack")).storeFindings(&r)
	if r.Reading != damaged {
		t.Errorf("damage was dropped for %+v", r.Reading)
	}
}

func TestUpkeep_takesBackALastSnapshotThatTheRepositoryLacks(t *testing.T) {
	record := func() snapshot.Record {
		return snapshot.Record{Stacks: map[string]snapshot.Status{"shop": {ID: "own-shop"}, "blog": {ID: "forgotten"}}}
	}
	r := record()
	checked(t, record(), snapshot.Reading{}, errors.New("no connection")).storeFindings(&r)
	if r.Stacks["blog"].ID != "forgotten" {
		t.Errorf("a check that did not take place has left %+v", r.Stacks)
	}
	checked(t, record(), snapshot.Reading{}, nil).storeFindings(&r)
	blog := r.Stacks["blog"]
	if r.Stacks["shop"].ID != "own-shop" || blog.ID != "" || !strings.Contains(blog.Error, "no longer in the repository") {
		t.Errorf("got %+v", r.Stacks)
	}
}

func TestAfter_keepsTheGapsOfTheLastSnapshot(t *testing.T) {
	old := snapshot.Status{ID: "1", Gaps: []snapshot.Gap{{Name: "/srv/db"}}}
	if got := after(old, snapshot.Status{Error: "n2 is down"}); len(got.Gaps) != 1 || got.Error == "" {
		t.Errorf("after a failure: got %+v", got)
	}
	if got := after(old, snapshot.Status{ID: "2"}); len(got.Gaps) != 0 {
		t.Errorf("after a complete snapshot: got %+v", got)
	}
}
