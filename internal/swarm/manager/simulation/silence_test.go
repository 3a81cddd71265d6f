package simulation

import (
	"fmt"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/tasksite"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

const tasksKept = "tasks that stayed when their node returned"

// checkSilence checks that the silence of a node alone ends none of its running tasks.
func (r *invariants) checkSilence(view *store.View, old, t *swarmv1.Task) []string {
	if t == nil || old == nil {
		return nil
	}
	if extension.StopDeferred(old) && tasks.Wanted(t) {
		r.counts[tasksKept]++
		delete(r.stopRequested, t.GetId())
	}
	n := view.Nodes.Get(t.GetNodeId())
	s := view.Services.Get(t.GetServiceId())
	isGivenUp := tasks.Running(t) && tasks.Kept(old) && !tasks.Kept(t)
	// An update or a drain may have planned its stop just before the node went down.
	isSettled := tasks.UpToDate(s, t) && tasks.Availability(n) != swarmv1.NodeSpec_DRAIN
	wasSilent := extension.StopDeferred(old) || (tasks.NodeDown(n) && isSettled)
	if !isGivenUp || !wasSilent || n == nil || global(t) || !tasks.Counts(s, t) {
		return nil
	}
	if _, wasDisplaced := r.displaced[t.GetId()]; wasDisplaced || tasksite.Displaced(view, old) {
		return nil
	}
	for other := range view.Tasks.BySlot(t.GetServiceId(), t.GetSlot()) {
		if other.GetId() != t.GetId() && tasks.Wanted(other) && records.HasStarted(other) {
			return nil
		}
	}
	return []string{fmt.Sprintf("%s is given up on a silent node, but no replacement has started", taskName(t))}
}
