package manager

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

func TestOthersAcceptTasks(t *testing.T) {
	s := storetest.New(t)
	for _, c := range []struct {
		node         string
		state        swarmv1.NodeStatus_State
		availability swarmv1.NodeSpec_Availability
		want         bool
	}{
		{"own", swarmv1.NodeStatus_READY, swarmv1.NodeSpec_ACTIVE, false},
		{"down", swarmv1.NodeStatus_DOWN, swarmv1.NodeSpec_ACTIVE, false},
		{"drained", swarmv1.NodeStatus_READY, swarmv1.NodeSpec_DRAIN, false},
		{"other", swarmv1.NodeStatus_READY, swarmv1.NodeSpec_ACTIVE, true},
	} {
		err := s.Update(t.Context(), func(tx *store.Tx) error {
			return tx.Create(&swarmv1.Node{Id: c.node, Status: &swarmv1.NodeStatus{State: c.state}, Spec: &swarmv1.NodeSpec{Availability: c.availability}})
		})
		if err != nil {
			t.Fatal(err)
		}
		if got := othersAcceptTasks(s.View(), "own"); got != c.want {
			t.Errorf("with the node %q added: %v, want %v", c.node, got, c.want)
		}
	}
}
