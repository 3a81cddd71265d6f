package snapshotapi

import (
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/api/snapshotapi/catalog"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

func TestNameFormerSwarm_namesItsLastSnapshotOfTheSameStack(t *testing.T) {
	entries := []*catalog.Entry{
		{Summary: snapshot.Summary{ID: "first", Stack: "shop", Swarm: "lost"}},
		{Summary: snapshot.Summary{ID: "second", Stack: "shop", Swarm: "lost"}},
		{Summary: snapshot.Summary{ID: "other", Stack: "blog", Swarm: "lost"}},
		{Summary: snapshot.Summary{ID: "empty", Stack: "shop", Swarm: "new"}},
	}
	planOf := func(chosen *catalog.Entry) string {
		j := &job{catalog: &catalog.Catalog{Entries: entries}}
		j.nameFormerSwarm(chosen)
		return strings.Join(j.result.Plan, "\n")
	}
	if got := planOf(entries[3]); !strings.Contains(got, "last as second") {
		t.Errorf("the plan of shop is %q, want it to name the snapshot second", got)
	}
	if got := planOf(entries[2]); got != "" {
		t.Errorf("the plan of blog is %q, although only one swarm has saved it", got)
	}
}
