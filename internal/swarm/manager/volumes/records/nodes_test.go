package records_test

import (
	"errors"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
)

func TestSuccessor_isSkepsNodeOnlyIfThatTakesOver(t *testing.T) {
	const active, drain = swarmv1.NodeSpec_ACTIVE, swarmv1.NodeSpec_DRAIN
	onHost := func(id, plugin string, availability swarmv1.NodeSpec_Availability) *swarmv1.Node {
		engine := &swarmv1.EngineDescription{Plugins: []*swarmv1.PluginDescription{{Type: plugin}}}
		return &swarmv1.Node{
			Id: id, Spec: &swarmv1.NodeSpec{Availability: availability}, Status: &swarmv1.NodeStatus{Addr: "10.0.0.1"},
			Description: &swarmv1.NodeDescription{Hostname: "n1", Engine: engine},
		}
	}
	for _, c := range []struct {
		engine, skep   swarmv1.NodeSpec_Availability
		takeover, want string
	}{
		{active, active, "tasks", "engine"},
		{drain, drain, "closed", "engine"},
		{drain, active, "closed", "skep"},
		{drain, drain, "tasks", "skep"},
	} {
		s := storetest.New(t)
		annotations := &swarmv1.Annotations{Name: "default", Labels: map[string]string{"skep.takeover": c.takeover}}
		err := s.Update(t.Context(), func(tx *store.Tx) error {
			return errors.Join(
				tx.Create(&swarmv1.Cluster{Id: "c", Spec: &swarmv1.ClusterSpec{Annotations: annotations}}),
				tx.Create(onHost("engine", "Volume", c.engine)), tx.Create(onHost("skep", "Engine API", c.skep)),
			)
		})
		if err != nil {
			t.Fatal(err)
		}
		if got := records.Successor(s.View(), "engine"); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
