package scheduler

import (
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file holds replacements back when a node returns that was down. The tasks there may still run, and the
// orchestrator is about to keep them. A replacement that has waited for this very node would otherwise start beside them.

// trackDeferredStop handles a task that changed from old to t.
func (cs *clusterState) trackDeferredStop(old, t *swarmv1.Task) {
	switch {
	case extension.StopDeferred(t):
		cs.deferredStops[t.GetId()] = t
	case extension.StopDeferred(old):
		delete(cs.deferredStops, old.GetId())
		if tasks.Occupies(t) && tasks.Wanted(t) {
			cs.changedNodes[t.GetNodeId()] = nil // evictions have skipped the task meanwhile
		}
	}
}

// awaitedReports returns why the tasks of some services must wait for a node that has returned, by service ID.
func (cs *clusterState) awaitedReports(view *store.View) map[string]extension.Wait {
	if len(cs.deferredStops) == 0 {
		return nil
	}
	reasons := make(map[string]extension.Wait)
	for _, t := range cs.deferredStops {
		n := view.Nodes.Get(t.GetNodeId())
		known := reasons[t.GetServiceId()]
		if !tasks.NodeDown(n) && n.GetId() >= known.Cause.GetNodeId() { // the same node in each round
			reasons[t.GetServiceId()] = extension.NodeWait(localvolume.NodeOf(n).String(), n.GetId())
		}
	}
	return reasons
}
