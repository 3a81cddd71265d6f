package catalog

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/internal/lib/lists"
	"github.com/skep/skep/internal/lib/restic"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

const (
	// orphanAge is the age from which a part without a manifest never gets one, unless an upload is marked as unfinished.
	orphanAge = 24 * time.Hour
	// maxArguments is the number of IDs in one command line.
	maxArguments = 400
)

// Retention says which snapshots to remove.
type Retention struct {
	// Keep is like Settings.Keep.
	Keep string
	// Swarm is the beginning of the IDs of the swarms whose snapshots may go. Empty means all swarms.
	Swarm string
	// Remove has stacks that lose all their snapshots.
	Remove []string
	// IsGone, which may be nil, reports whether a stack is no longer saved, so that its unfinished upload stays so.
	IsGone func(stack string) bool
}

// Pruning is the plan for a Retention.
type Pruning struct {
	// Expired has the entries that go.
	Expired []*Entry
	// Unfinished has the stacks with an unfinished upload. While there are any, no room is freed: restic would take what they
	// have sent for garbage.
	Unfinished []string
	// Unmarked has the stacks that lose a mark of an upload, because that is finished or given up.
	Unmarked []string

	// ids are those of restic's snapshots that go.
	ids []string
}

// PlanPrune loads the list of snapshots, and returns what a retention removes.
//
// restic applies the retention to the manifests of each stack. It counts back from the newest one and not from today,
// so a stack that is no longer saved loses nothing.
func (c *Catalog) PlanPrune(ctx context.Context, r Retention, now time.Time) (*Pruning, error) {
	// The list comes last. So it has each manifest that restic has judged, with the parts that this manifest needs.
	expired, err := c.expiredIDs(ctx, r.Keep)
	if err != nil {
		return nil, err
	}
	if err := c.loadAll(ctx); err != nil {
		return nil, err
	}
	return c.plan(r, expired, now), nil
}

// expiredIDs returns restic's IDs of the manifests and the states of swarms that keep does not keep.
func (c *Catalog) expiredIDs(ctx context.Context, keep string) (map[string]bool, error) {
	flags, err := snapshot.KeepFlags(keep)
	if err != nil || flags == nil {
		return nil, err
	}
	forget := []string{"forget", "--dry-run", "--json", "--no-lock", "--tag=" + manifestTag, "--tag=" + swarmTag, "--group-by=host,paths"}
	out, err := c.Ask(ctx, append(forget, flags...)...)
	if err != nil || len(out) == 0 { // restic prints nothing if there are no such snapshots
		return nil, err
	}
	var groups []struct{ Remove []restic.Snapshot }
	if err := json.Unmarshal(out, &groups); err != nil {
		return nil, fmt.Errorf("read the answer of restic forget: %w", err)
	}
	expired := map[string]bool{}
	for _, group := range groups {
		for _, s := range group.Remove {
			expired[s.ID] = true
		}
	}
	return expired, nil
}

// loadAll is like Load, but fails if restic leaves out a snapshot that it cannot read. The parts of such a manifest would look
// unneeded.
func (c *Catalog) loadAll(ctx context.Context) error {
	existing, err := c.Ask(ctx, "list", "snapshots", "--quiet", "--no-lock")
	if err != nil {
		return err
	}
	if err := c.Load(ctx); err != nil {
		return err
	}
	isRead := map[string]bool{}
	for _, s := range c.stored {
		isRead[s.ID] = true
	}
	for id := range strings.FieldsSeq(string(existing)) {
		if !isRead[id] {
			return fmt.Errorf("restic cannot read its snapshot %.8s", id)
		}
	}
	return nil
}

func (c *Catalog) plan(r Retention, expired map[string]bool, now time.Time) *Pruning {
	p := &Pruning{}
	isMeant := func(s restic.Snapshot) bool { return strings.HasPrefix(s.Hostname, hostPrefix+r.Swarm) }
	goes := func(s restic.Snapshot) bool {
		isRemoved := slices.Contains(s.Tags, manifestTag) && slices.Contains(r.Remove, tagsOf(s).Get("stack"))
		return isMeant(s) && (expired[s.ID] || isRemoved)
	}
	isNeeded := map[string]bool{} // has all files that any manifest names
	for _, s := range c.stored {
		for _, file := range tagsOf(s)["needs"] {
			isNeeded[file] = isNeeded[file] || !goes(s)
		}
		if goes(s) {
			p.ids = append(p.ids, s.ID)
		}
	}
	for _, e := range c.Entries {
		if goes(e.manifest) {
			p.Expired = append(p.Expired, e)
		}
	}
	var parts []restic.Snapshot
	for _, s := range c.stored {
		stack := tagsOf(s).Get(unfinishedTag)
		isGone := isMeant(s) && (slices.Contains(r.Remove, stack) || r.IsGone != nil && r.IsGone(stack))
		switch {
		case !slices.Contains(s.Tags, partTag):
		case stack == "":
			parts = append(parts, s)
		case !isGone && !c.hasManifestAfter(s, stack):
			p.Unfinished = lists.AppendNew(p.Unfinished, stack)
		case isMeant(s):
			p.ids = append(p.ids, s.ID)
			p.Unmarked = lists.AppendNew(p.Unmarked, stack)
		}
	}
	for _, s := range parts {
		needed, hadManifest := isNeeded[fileOf(s)]
		isOrphan := len(p.Unfinished) == 0 && now.Sub(s.Time) > orphanAge
		if isMeant(s) && !needed && (hadManifest || isOrphan) {
			p.ids = append(p.ids, s.ID)
		}
	}
	return p
}

// hasManifestAfter reports whether the swarm of a mark has completed a snapshot of a stack since.
func (c *Catalog) hasManifestAfter(mark restic.Snapshot, stack string) bool {
	return slices.ContainsFunc(c.Entries, func(e *Entry) bool {
		return e.Stack == stack && e.manifest.Hostname == mark.Hostname && e.manifest.Time.After(mark.Time)
	})
}

// Prune carries out a plan. The manifests go before their parts.
func (c *Catalog) Prune(ctx context.Context, p *Pruning) error {
	for ids := range slices.Chunk(p.ids, maxArguments) {
		if err := c.Run(ctx, append([]string{"forget"}, ids...)...); err != nil {
			return err
		}
	}
	if len(p.Unfinished) > 0 {
		return nil
	}
	return c.Run(ctx, "prune", "--cleanup-cache")
}
