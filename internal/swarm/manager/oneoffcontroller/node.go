package oneoffcontroller

import (
	"cmp"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/compat"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// constraintsFor returns the constraints that a one-off has in addition to those of s, or why no node can run it.
// The scheduler takes it to data that has a home. For other mounts, it follows the first replica.
func constraintsFor(v *store.View, s *swarmv1.Service) ([]string, error) {
	hasHome := false
	for _, m := range localvolume.MountsOfSlot(s, localvolume.FirstSlot(s)) {
		r, tracked := records.RecordFor(v, m)
		if tracked && tasks.IsGlobal(s) || r != nil && r.SeparateCopy(nameOf(s)) != nil {
			return nil, refuse("%s uses its own copy of %s, and not one with a home; use docker exec", nameOf(s), m.Name)
		}
		if r != nil && r.State == localvolume.Placed {
			if err := checkNode(v.Nodes.Get(records.Successor(v, r.Node.ID))); err != nil {
				return nil, err
			}
		}
		hasHome = hasHome || tracked
	}
	hasSource := func(m *swarmv1.Mount) bool { return m.GetSource() != "" }
	if !hasHome && slices.ContainsFunc(s.GetSpec().GetTask().GetContainer().GetMounts(), hasSource) {
		if id := nodeOfFirstReplica(v, s); id != "" {
			return []string{"node.id==" + id}, checkNode(v.Nodes.Get(id))
		}
	}
	return excludeUnfit(v, s)
}

// nodeOfFirstReplica returns the node on which the first replica of s has last started, or "".
func nodeOfFirstReplica(v *store.View, s *swarmv1.Service) string {
	var last *swarmv1.Task
	for t := range v.Tasks.ByService(s.GetId()) {
		isNewer := t.GetMeta().GetCreatedAt().AsTime().After(last.GetMeta().GetCreatedAt().AsTime())
		if t.GetSlot() <= localvolume.FirstSlot(s) && records.HasStarted(t) && isNewer {
			last = t
		}
	}
	return last.GetNodeId()
}

// excludeUnfit returns a constraint for each node that suits s, but cannot run one-offs. If that leaves none of
// them, it returns the reason of the first.
func excludeUnfit(v *store.View, s *swarmv1.Service) (constraints []string, err error) {
	anyFits := false
	for n := range v.Nodes.All() {
		if !tasks.NodeSuits(n, s) {
			continue
		}
		if unfit := checkNode(n); unfit != nil {
			constraints, err = append(constraints, "node.id!="+n.GetId()), cmp.Or(err, unfit)
		} else {
			anyFits = true
		}
	}
	if anyFits {
		return constraints, nil
	}
	return constraints, err
}

// checkNode returns why a node cannot run one-offs. For a node that was removed, the scheduler gives the reason.
func checkNode(n *swarmv1.Node) error {
	switch can := extension.CapabilitiesOf(n.GetDescription()); {
	case n == nil:
	case !can.Skep:
		return refuse("node %s has no skep, which skep run needs", localvolume.NodeOf(n))
	case extension.IsTooOld(n):
		return refuse("%v", compat.TooOld(localvolume.NodeOf(n).String()))
	case can.EngineAPI != "full":
		return refuse("managers cannot attach to containers on node %s; see --engine-api of its skep", localvolume.NodeOf(n))
	}
	return nil
}
