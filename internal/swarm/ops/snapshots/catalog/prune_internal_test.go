package catalog

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lib/restic"
)

func TestPlan_removesOnlyWhatNoSnapshotNeedsOrWillNeed(t *testing.T) {
	now := time.Now()
	stored := func(id, swarm string, daysOld int, tags ...string) restic.Snapshot {
		return restic.Snapshot{ID: id, Hostname: hostPrefix + swarm, Time: now.AddDate(0, 0, -daysOld), Paths: []string{"/" + id}, Tags: tags}
	}
	manifest := func(id, swarm string, daysOld int, stack string, needs ...string) restic.Snapshot {
		s := stored(id, swarm, daysOld, manifestTag, "stack="+stack, "id="+id, "time=2027-01-01T00:00:00Z")
		for _, file := range needs {
			s.Tags = append(s.Tags, "needs="+file)
		}
		return s
	}
	repository := []restic.Snapshot{
		stored("image", "own", 9, partTag), stored("data1", "own", 0, partTag), stored("data2", "own", 5, partTag),
		manifest("shop1", "own", 9, "shop", "image", "data1"), manifest("shop2", "own", 5, "shop", "image", "data2"),
		stored("orphan", "own", 3, partTag), stored("fresh", "own", 0, partTag),
		stored("data3", "former", 9, partTag), manifest("shop3", "former", 9, "shop", "data3"),
		stored("foreign", "", 99),
	}
	mark := func(daysOld int) []restic.Snapshot {
		return []restic.Snapshot{stored("mark", "own", daysOld, partTag, unfinishedTag+"=shop")}
	}
	for name, c := range map[string]struct {
		Retention
		more             []restic.Snapshot
		want, unfinished string
	}{
		"one swarm":            {Retention{Swarm: "own"}, nil, "shop1 data1 orphan", ""},
		"all swarms":           {Retention{}, nil, "shop1 shop3 data1 orphan data3", ""},
		"a stack":              {Retention{Swarm: "own", Remove: []string{"shop"}}, mark(4), "shop1 shop2 mark image data1 data2 orphan", ""},
		"an unfinished upload": {Retention{Swarm: "own"}, mark(4), "shop1 data1", "shop"},
		"a finished upload":    {Retention{Swarm: "own"}, mark(6), "shop1 mark data1 orphan", ""},
		"another swarm's":      {Retention{Swarm: "former", Remove: []string{"shop"}}, mark(4), "shop3 data3", "shop"},
	} {
		catalog := new(Catalog)
		catalog.index(slices.Concat(repository, c.more))
		p := catalog.plan(c.Retention, map[string]bool{"shop1": true, "shop3": true}, now)
		if got := strings.Join(p.ids, " "); got != c.want || strings.Join(p.Unfinished, " ") != c.unfinished {
			t.Errorf("%s: removes %q with the unfinished %v, want %q and %q", name, got, p.Unfinished, c.want, c.unfinished)
		}
	}
}
