package control_test

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestUpdateService_keepsTheReplicasOfTheAutoscaler(t *testing.T) {
	s, done := newSwarm(t), must[*swarmv1.Service](t)
	spec := func(limits, name string, replicas uint64) *swarmv1.ServiceSpec {
		labels := withLabels(map[string]string{skeplabel.Autoscale: limits + " cpu=50%"})
		return skeplabel.WithReplicas(webSpec("web", labels, image(name)), replicas)
	}
	expect := func(step string, got *swarmv1.Service, replicas uint64, hasReason bool) {
		t.Helper()
		if got.GetSpec().GetReplicated().GetReplicas() != replicas || (got.GetLastScaling() != nil) != hasReason {
			t.Errorf("%s: got %v, want %d replicas", step, got, replicas)
		}
	}
	created := s.service(t, spec("2-6", "a", 1))
	id := created.GetId()
	expect("create", created, 2, false)
	scale := func(n uint64) {
		scaled := store.Copy(s.store.View().Services.Get(id))
		scaled.Spec, scaled.LastScaling = skeplabel.WithReplicas(scaled.GetSpec(), n), &swarmv1.Scaling{Message: "why"}
		s.change(t, (*store.Tx).Update, []store.Object{scaled})
	}
	scale(4)
	expect("the same stack", done(s.updateServiceSpec(t, id, spec("2-6", "a", 1))), 4, true)
	expect("scale", done(s.updateServiceSpec(t, id, spec("2-6", "a", 5))), 4, true)
	expect("a new stack", done(s.updateServiceSpec(t, id, spec("2-9", "b", 1))), 4, false)
	scale(5)
	expect("rollback", done(s.rollBack(t, id)), 5, true)
	done(s.rollBack(t, id))
	scale(9)
	expect("rollback to a smaller range", done(s.rollBack(t, id)), 6, true)
}
