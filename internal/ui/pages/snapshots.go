package pages

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
	"github.com/skep/skep/internal/ui/model"
)

// listTimeout is how long a page waits for the list of a stack's snapshots.
const listTimeout = 30 * time.Second

// SnapshotSource sends the requests of package snapshot. A *skepclient.Client is one.
type SnapshotSource interface {
	PostSnapshots(ctx context.Context, path string, body any, show func(snapshot.Event)) (snapshot.Event, error)
}

// snapshotsPage has the settings of snapshots, and the last snapshot of each stack.
type snapshotsPage struct {
	snapshot.Overview
	Rows    []snapshotRow
	MayList bool
}

// snapshotRow is the last snapshot of a stack, and the last test of one.
type snapshotRow struct {
	Stack      string
	Last, Test snapshot.Status
	Verdict    *swarmstatus.Mark // nil unless the page has a current status with the stack
}

// DamageRemedy returns what to do about damage in the repository.
func (snapshotsPage) DamageRemedy() string { return snapshot.DamageRemedy }

func (h *handler) snapshotsOf(v *model.View, status *status) snapshotsPage {
	page := snapshotsPage{Overview: v.Snapshots, MayList: h.mayListSnapshots(v)}
	names := slices.Concat(slices.Collect(maps.Keys(stacksOf(v, nil))), slices.Collect(maps.Keys(v.Snapshots.Stacks)))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		row := snapshotRowOf(v, name)
		if stack := status.find(name, false); stack != nil {
			row.Verdict = &stack.Saved
		}
		page.Rows = append(page.Rows, row)
	}
	return page
}

func snapshotRowOf(v *model.View, stack string) snapshotRow {
	return snapshotRow{Stack: stack, Last: v.Snapshots.Stacks[stack], Test: v.Snapshots.Tests[stack]}
}

func (h *handler) mayListSnapshots(v *model.View) bool {
	return h.options.Snapshots != nil && v.Snapshots.Schedule != "" && v.Allows(access.Deployer)
}

// snapshotList is the page with the snapshots of a stack in the repository.
type snapshotList struct {
	Stack   string             // "" for all stacks, also removed ones
	Rows    []snapshot.Summary // newest first
	Swarm   string             // the ID of this swarm
	Read    time.Time
	Problem string // why the repository cannot be read
}

// Title returns the heading of the page.
func (l snapshotList) Title() string { return "Snapshots of " + cmp.Or(l.Stack, "all stacks") }

// listSnapshots writes a snapshotList. The manager runs restic for it, so it is no live page.
func (h *handler) listSnapshots(w http.ResponseWriter, r *http.Request) {
	view := h.feed.View()
	list := snapshotList{Stack: r.PathValue("stack")}
	code := http.StatusOK
	if h.mayListSnapshots(view) {
		list = h.readSnapshots(r.Context(), list.Stack)
	} else {
		code = http.StatusForbidden
		list.Problem = "This needs a swarm with snapshots, and the role of a deployer."
	}
	content, err := h.execute("snapshot-list", list)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	layout{Title: list.Title(), Section: "snapshots", View: view, Content: content}.write(w, code, h.templates)
}

func (h *handler) readSnapshots(ctx context.Context, stack string) snapshotList {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	var request snapshot.ListRequest
	if stack != "" {
		request.Stacks = []string{stack}
	}
	answer, err := h.options.Snapshots.PostSnapshots(ctx, snapshot.ListPath, request, func(snapshot.Event) {})
	switch {
	case err != nil && ctx.Err() != nil:
		problem := "It has not answered within " + listTimeout.String() + ". skep snapshot ls waits longer."
		return snapshotList{Stack: stack, Problem: problem}
	case err != nil:
		return snapshotList{Stack: stack, Problem: err.Error()}
	}
	slices.Reverse(answer.Snapshots)
	return snapshotList{Stack: stack, Rows: answer.Snapshots, Swarm: answer.Swarm, Read: time.Now()}
}
