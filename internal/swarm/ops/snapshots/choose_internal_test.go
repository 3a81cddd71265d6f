package snapshots

import (
	"strings"
	"testing"

	"github.com/skep/skep/internal/lib/restic"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/ops/snapshots/catalog"
)

// sharedRepository returns the catalog of production, which shares its repository with staging and a lost swarm.
func sharedRepository() *catalog.Catalog {
	c := &catalog.Catalog{Swarm: "production"}
	for _, s := range []snapshot.Summary{
		{ID: "lost-wiki", Stack: "wiki", Swarm: "lost"},
		{ID: "old-shop", Stack: "shop", Swarm: "production"},
		{ID: "own-shop", Stack: "shop", Swarm: "production"},
		{ID: "staging-shop", Stack: "shop", Swarm: "staging"},
		{ID: "staging-wiki", Stack: "wiki", Swarm: "staging"},
		{ID: "staging-blog", Stack: "blog", Swarm: "staging"},
		{ID: "staging-mail", Stack: "mail", Swarm: "staging"},
	} {
		s.Managers = []string{s.Swarm + "-1"}
		c.Entries = append(c.Entries, &catalog.Entry{Summary: s})
	}
	return c
}

func TestChooser_takesANameForThisSwarmsSnapshot(t *testing.T) {
	const foreign = "is not from this swarm, but from the swarm staging (on staging-1)"
	for name, c := range map[string]struct {
		ref     string
		request snapshot.RestoreRequest
		// id is empty for a refusal. says is a part of the plan, or of the refusal.
		id, says string
	}{
		"its own, although another is newer": {ref: "shop", id: "own-shop", says: "add --swarm staging"},
		"its own in another repository":      {ref: "shop", request: snapshot.RestoreRequest{From: &restic.Repository{}}, id: "own-shop"},
		"an older one by ID":                 {ref: "old-shop", id: "old-shop"},
		"another swarm's by ID":              {ref: "staging-shop", id: "staging-shop", says: foreign},
		"another swarm's on request":         {ref: "shop", request: snapshot.RestoreRequest{Swarm: "stag"}, id: "staging-shop", says: foreign},
		"the only candidate":                 {ref: "mail", id: "staging-mail", says: foreign},
		"two candidates":                     {ref: "wiki", says: "--swarm staging for the swarm staging (on staging-1)"},
		"one of two candidates":              {ref: "wiki", request: snapshot.RestoreRequest{Swarm: "lost"}, id: "lost-wiki"},
		"a deployed stack without its own":   {ref: "blog", says: "this swarm has no snapshot of its stack blog"},
		"that stack with --from":             {ref: "blog", request: snapshot.RestoreRequest{From: &restic.Repository{}}, id: "staging-blog"},
		"that stack as a rehearsal":          {ref: "blog", request: snapshot.RestoreRequest{As: "trial"}, id: "staging-blog", says: foreign},
		"an ID of the wrong swarm":           {ref: "own-shop", request: snapshot.RestoreRequest{Swarm: "lost"}, says: "no snapshot"},
	} {
		t.Run(name, func(t *testing.T) {
			c.request.Snapshots = []string{c.ref}
			isDeployed := func(stack string) bool { return stack == "shop" || stack == "blog" }
			choice := &chooser{catalog: sharedRepository(), request: c.request, isDeployed: isDeployed}
			chosen, err := choice.named()
			id := ""
			said := strings.Join(choice.notes, "\n")
			if err != nil {
				said = err.Error()
			} else {
				id = chosen[0].ID
			}
			if id != c.id || !strings.Contains(said, c.says) {
				t.Errorf("got %q and %q, want %q and %q", id, said, c.id, c.says)
			}
			if isOwn := err == nil && chosen[0].Swarm == "production"; isOwn && strings.Contains(said, "not from this swarm") {
				t.Errorf("the plan calls this swarm another one: %s", said)
			}
		})
	}
}

func TestMayRead_showsADeployerOnlyItsStacksOfThisSwarm(t *testing.T) {
	j := &job{catalog: sharedRepository()}
	deployer := access.WithUser(t.Context(), &access.User{Name: "ci", Role: access.Deployer, Stacks: []string{"shop", "mail"}})
	for _, e := range j.catalog.Entries {
		want := e.Swarm == "production"
		if got := j.mayRead(deployer, e); got != want {
			t.Errorf("%s: got %t for a deployer", e.ID, got)
		}
		if !j.mayRead(t.Context(), e) {
			t.Errorf("%s is hidden from admins", e.ID)
		}
	}
}
