package control_test

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func withLabels(labels map[string]string) func(*swarmv1.ServiceSpec) {
	return func(s *swarmv1.ServiceSpec) { s.Annotations.Labels = labels }
}

func TestServiceLabels_areRefusedWhenTheyAreSet(t *testing.T) {
	s := newSwarm(t)
	const refusal = `label skep.drain: want seconds or a duration, such as 30 or 1m30s, not "soon"`
	invalid := webSpec("web", withLabels(map[string]string{"skep.drain": "soon"}))
	_, err := s.tryService(t, invalid)
	wantError(t, err, codes.InvalidArgument, refusal)
	_, err = s.updateServiceSpec(t, s.service(t, webSpec("web")).GetId(), invalid)
	wantError(t, err, codes.InvalidArgument, refusal)

	const cycle = "label skep.after: the services would wait for each other: db after db"
	waiting := webSpec("db", withLabels(map[string]string{"skep.after": "db"}))
	_, err = s.tryService(t, waiting)
	wantError(t, err, codes.InvalidArgument, cycle)
	_, err = s.updateServiceSpec(t, s.service(t, webSpec("db")).GetId(), waiting)
	wantError(t, err, codes.InvalidArgument, cycle)
}

func TestServiceLabels_thatAnEarlierReleaseStoredBlockNothing(t *testing.T) {
	for name, value := range map[string]string{
		"skep.drain": "soon", "skep.ingress": "locale", "skep.run": "--frob", "skep.schedule": "@daily",
		"skep.autoscale": "many", "skep.rebalance": "yes", "skep.after": "web,", "skep.strategy": "random",
	} {
		t.Run(name, func(t *testing.T) {
			stored := withLabels(map[string]string{name: value})
			s := newSwarm(t, &swarmv1.Service{Id: "id", Spec: webSpec("web", stored)})
			done := must[*swarmv1.Service](t)
			done(s.updateServiceSpec(t, "id", webSpec("web", stored, image("other"))))
			done(s.updateServiceSpec(t, "id", webSpec("web")))
			if got := done(s.rollBack(t, "id")).GetSpec().GetAnnotations().GetLabels()[name]; got != value {
				t.Errorf("the label is %q after the rollback, want %q", got, value)
			}
		})
	}
}

func TestStartOrder_aStoredCycleBlocksOnlyAnotherCycle(t *testing.T) {
	after := func(names string) func(*swarmv1.ServiceSpec) {
		return withLabels(map[string]string{"skep.after": names})
	}
	s := newSwarm(t, &swarmv1.Service{Id: "id", Spec: webSpec("web", after("web"))})
	must[*swarmv1.Service](t)(s.updateServiceSpec(t, "id", webSpec("web", after("web"), image("other"))))
	_, err := s.updateServiceSpec(t, "id", webSpec("web", after("web,db")))
	wantError(t, err, codes.InvalidArgument, "label skep.after: the services would wait for each other: web after web")
}

func TestUpdateNode_refusesOnlyChangedInvalidLabels(t *testing.T) {
	n := node("n1", swarmv1.NodeRole_WORKER)
	n.Spec.Annotations = labelled("", map[string]string{"skep.engine": "nowhere"})
	s := newSwarm(t, n)
	update := func(address string) error {
		stored := s.store.View().Nodes.Get("n1")
		spec := proto.CloneOf(stored.GetSpec())
		spec.Annotations.Labels["skep.engine"], spec.Availability = address, swarmv1.NodeSpec_DRAIN
		request := &swarmv1.UpdateNodeRequest{NodeId: "n1", NodeVersion: stored.GetMeta().GetVersion(), Spec: spec}
		_, err := s.UpdateNode(t.Context(), request)
		return err
	}
	if err := update("nowhere"); err != nil {
		t.Errorf("a node with a stored invalid label cannot be drained: %v", err)
	}
	wantError(t, update("n1"), codes.InvalidArgument, `label skep.engine: only tcp://HOST:PORT is supported, not "n1"`)
}

func TestUpdateCluster_refusesOnlyChangedInvalidLabels(t *testing.T) {
	spec := func(phase string) *swarmv1.ClusterSpec {
		return &swarmv1.ClusterSpec{Annotations: labelled("default", map[string]string{"skep.takeover": phase})}
	}
	cluster := clusterWithKeys()
	cluster.Spec = spec("soon")
	s := newSwarm(t, cluster)
	must[*swarmv1.Cluster](t)(s.updateCluster(t, spec("soon"), nil))
	_, err := s.updateCluster(t, spec("now"), nil)
	wantError(t, err, codes.InvalidArgument, `label skep.takeover: want open, closed or tasks, not "now"`)
}
