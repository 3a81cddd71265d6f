package volumecontroller

import (
	"context"
	"slices"

	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

func isMachinePath(u *records.User) bool { return u.Mount.IsMachinePath }

// findMachinePath returns a record with the nodes that have a path of skeplabel.MachinePaths, or nil for other names.
//
// An empty directory counts only if no node has files there, because it may be the mount point of a missing disk. A node
// that does not answer stays as it was in the previous record, so that it holds up no task.
func (v *volume) findMachinePath(ctx context.Context, previous *localvolume.Record) *localvolume.Record {
	if !slices.ContainsFunc(v.users, isMachinePath) {
		return nil
	}
	all := v.askAll(ctx, previous)
	wasCandidate := func(f *finding) bool {
		return f.reach != answered && f.reach != closed && slices.Contains(previous.Candidates, f.node.ID)
	}
	nodes := nodesWhere(all, func(f *finding) bool {
		return wasCandidate(f) || f.Exists && (f.hasData || !f.KeepsData || localvolume.IsOfSystem(v.name))
	})
	if len(nodes) == 0 {
		nodes = nodesWhere(all, func(f *finding) bool { return f.Exists })
	}
	nodes = append(nodes, nodesWhere(all, func(f *finding) bool { return f.reach == closed })...)
	return &localvolume.Record{Name: v.name, State: localvolume.Ambiguous, PerNode: true, Candidates: nodes}
}
