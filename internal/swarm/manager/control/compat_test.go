package control_test

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/compat"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/extension"
)

func skepWorker(id string) *swarmv1.Node {
	n := node(id, swarmv1.NodeRole_WORKER)
	can := extension.Capabilities{Skep: true, Networks: true}
	n.Description = &swarmv1.NodeDescription{Hostname: id, Engine: &swarmv1.EngineDescription{Plugins: can.Plugins()}}
	return n
}

func tooOldWorker(id string) *swarmv1.Node {
	n := skepWorker(id)
	storetest.MakeTooOld(n.GetDescription())
	return n
}

func TestUpdateNode_promotesNoWorkerThatIsTooOld(t *testing.T) {
	s := newSwarm(t, skepWorker("new"), tooOldWorker("old"))
	promote := func(id string) error {
		stored := s.store.View().Nodes.Get(id)
		spec := proto.CloneOf(stored.GetSpec())
		spec.DesiredRole = swarmv1.NodeRole_MANAGER
		request := &swarmv1.UpdateNodeRequest{NodeId: id, NodeVersion: stored.GetMeta().GetVersion(), Spec: spec}
		_, err := s.UpdateNode(t.Context(), request)
		return err
	}
	wantError(t, promote("old"), codes.FailedPrecondition, compat.TooOld("old").Error())
	if err := promote("new"); err != nil {
		t.Error(err)
	}
}

func TestServices_getNoRestrictionThatAManagerWouldIgnore(t *testing.T) {
	engine := node("engine", swarmv1.NodeRole_WORKER)
	engine.Description.Engine = &swarmv1.EngineDescription{Plugins: []*swarmv1.PluginDescription{{Type: "Volume", Name: "local"}}}
	for want, other := range map[string]*swarmv1.Node{
		"the manager host-engine is a Docker Engine, and would ignore the label skep.publish: finish skep takeover first": engine,
		compat.TooOld("old").Error(): tooOldWorker("old"),
	} {
		s := newSwarm(t)
		id := s.service(t, webSpec("web", withBoundPort)).GetId()
		other.Role = swarmv1.NodeRole_MANAGER
		s.add(t, other)

		_, err := s.tryService(t, webSpec("other", withBoundPort))
		wantError(t, err, codes.FailedPrecondition, want)
		must[*swarmv1.Service](t)(s.updateServiceSpec(t, id, webSpec("web", withBoundPort, image("other"))))
		must[*swarmv1.Service](t)(s.updateServiceSpec(t, id, webSpec("web")))
		_, err = s.rollBack(t, id)
		wantError(t, err, codes.FailedPrecondition, want)
	}
}
