package scheduler

import (
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// returnReader adds a move to r that brings one replica of s back to the volume that it reads. Such a
// replica starts elsewhere while that node is away, and would read an empty or an older copy for ever.
//
// It reports whether the service must be checked again, because a replica moves or is starting.
func (cs *clusterState) returnReader(r *round, s *swarmv1.Service) (again bool) {
	if s.GetSpec().GetReplicated() == nil || !localvolume.MayHaveMounts(s.GetSpec().GetTask()) {
		return false
	}
	var found *move
	for t := range r.view.Tasks.ByService(s.GetId()) {
		mounts := localvolume.MountsOf(s, t)
		writes := slices.ContainsFunc(mounts, func(m localvolume.Mount) bool { return m.Writes })
		if writes || !tasks.Wanted(t) || !tasks.Occupies(t) {
			continue
		}
		if !tasks.Running(t) {
			return true
		}
		if found == nil && tasks.UpToDate(s, t) {
			found = cs.moveToData(r.view, s, t)
		}
	}
	if found != nil {
		r.moves = append(r.moves, *found)
	}
	return found != nil
}

// moveToData returns a move of a running reader to the current copy of its volume, or nil if it is there or
// cannot run there.
func (cs *clusterState) moveToData(view *store.View, s *swarmv1.Service, t *swarmv1.Task) *move {
	site := volumes.SiteOf(view, cs.volumeSettings, t)
	home := site.Node
	if home == "" || home == volumes.Successor(view, t.GetNodeId()) || !site.Allows(home) {
		return nil
	}
	for other := range view.Tasks.BySlot(t.GetServiceId(), t.GetSlot()) {
		triedThere := other.GetNodeId() == home && newer(other, t) < 0
		if triedThere || (other != t && tasks.Wanted(other)) {
			return nil
		}
	}
	if !cs.nodes.Fits(cs.currentRequirements(view, s), home) {
		return nil
	}
	return &move{t, home}
}

// changesNode reports whether an event gives the record of a volume another node.
func changesNode(e store.Event) bool {
	old, _ := e.Old.(*swarmv1.Resource)
	now, _ := e.Object.(*swarmv1.Resource)
	before, after := localvolume.Decode(old), localvolume.Decode(now)
	return after != nil && after.Node.ID != "" && (before == nil || before.Node.ID != after.Node.ID)
}
