package roles

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

func TestPlan(t *testing.T) {
	for _, c := range []struct {
		name    string
		nodes   []*swarmv1.Node
		members members
		want    []step
	}{
		{name: "nothing is to be done",
			nodes: []*swarmv1.Node{node("self", manager, manager), node("w", worker, worker)}, members: members{"self": member(1, true)}},
		{name: "a worker that shall manage is promoted",
			nodes: []*swarmv1.Node{node("self", manager, manager), node("w", worker, manager)}, members: members{"self": member(1, true)},
			want: []step{{action: promote, nodeID: "w"}}},
		{name: "a manager that has not joined has nothing to leave",
			nodes: []*swarmv1.Node{node("self", manager, manager), node("m", manager, worker)}, members: members{"self": member(1, true)},
			want: []step{{action: demote, nodeID: "m"}}},
		{name: "a member leaves before it is demoted, those that do not answer first",
			nodes:   []*swarmv1.Node{node("self", manager, manager), node("a", manager, worker), node("b", manager, worker)},
			members: members{"self": member(1, true), "a": member(2, true), "b": member(3, false)},
			want:    []step{{action: demote, nodeID: "b", raftID: 3}, {action: demote, nodeID: "a", raftID: 2}}},
		{name: "the member of a node that was removed leaves",
			nodes: []*swarmv1.Node{node("self", manager, manager)}, members: members{"self": member(1, true), "gone": member(2, false)},
			want: []step{{action: demote, nodeID: "gone", raftID: 2}}},
		{name: "a worker that came back as a member leaves",
			nodes: []*swarmv1.Node{node("self", manager, manager), node("w", worker, worker)}, members: members{"self": member(1, true), "w": member(2, true)},
			want: []step{{action: demote, nodeID: "w", raftID: 2}}},
		{name: "the leader hands over before it leaves",
			nodes: []*swarmv1.Node{node("self", manager, worker), node("m", manager, manager)}, members: members{"self": member(1, true), "m": member(2, true)},
			want: []step{{action: transferLeadership, nodeID: "self", raftID: 1}}},
		{name: "the leader stays when no other manager does",
			nodes: []*swarmv1.Node{node("self", manager, worker)}, members: members{"self": member(1, true)}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := storetest.New(t)
			create(t, s, c.nodes...)
			if diff := cmp.Diff(c.want, plan(s.View(), c.members, "self"), cmp.AllowUnexported(step{})); diff != "" {
				t.Error(diff)
			}
		})
	}
}
