package scheduler_test

import (
	"testing"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/extension"
)

func TestRun_leavesANodeThatIsTooOldItsTasksAndGivesItNoNewOnes(t *testing.T) {
	s := newSwarm(t, ready("a", func(n *swarmv1.Node) {
		n.Description.Engine = &swarmv1.EngineDescription{Plugins: extension.Capabilities{Skep: true}.Plugins()}
	}))
	s.create(service("before", 1, &swarmv1.TaskSpec{})...)
	s.settled()
	s.node("a", func(n *swarmv1.Node) {
		n.Description = proto.CloneOf(n.GetDescription())
		storetest.MakeTooOld(n.GetDescription())
	})
	s.create(service("after", 1, &swarmv1.TaskSpec{})...)
	s.until("the new task waits", func(v *store.View) bool { return v.Tasks.Get("after.1").GetStatus().GetErr() != "" })
	if v := s.View(); v.Tasks.Get("after.1").GetNodeId() != "" || len(rejected(v)) > 0 {
		t.Errorf("the new task is on %q, and %q were evicted", v.Tasks.Get("after.1").GetNodeId(), rejected(v))
	}
}
