package reconciler

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestReconcile_replacesATaskThatPublishesOtherPortsThanItsService(t *testing.T) {
	asked := &swarmv1.EndpointSpec{Ports: []*swarmv1.PortConfig{{TargetPort: 80}, {TargetPort: 81}}}
	port := func(target, published uint32) *swarmv1.PortConfig {
		return &swarmv1.PortConfig{TargetPort: target, PublishedPort: published}
	}
	endpoint := func(spec *swarmv1.EndpointSpec, ports ...*swarmv1.PortConfig) *swarmv1.Endpoint {
		return &swarmv1.Endpoint{Spec: spec, Ports: ports}
	}
	for name, test := range map[string]struct {
		allocated  *swarmv1.Endpoint
		isReplaced bool
	}{
		"another number":    {endpoint(asked, port(80, 30000), port(81, 30002)), true},
		"another order":     {endpoint(asked, port(81, 30001), port(80, 30000)), false},
		"not yet allocated": {endpoint(&swarmv1.EndpointSpec{}), false},
	} {
		spec := updating(1, &swarmv1.UpdateConfig{Parallelism: 1})
		spec.Endpoint = asked
		w := newSwarm(t, spec, "a")
		w.work()
		first := w.of(1)
		first.Endpoint = endpoint(asked, port(80, 30000), port(81, 30001))
		w.service.Endpoint = test.allocated
		w.settle()
		if isReplaced := w.of(1).GetId() != first.GetId(); isReplaced != test.isReplaced {
			t.Errorf("%s: the task is replaced: %v, want %v", name, isReplaced, test.isReplaced)
		}
	}
}

func TestReconcile_replacesATaskWithTheAddressesOfAnotherVersion(t *testing.T) {
	w := newSwarm(t, updating(1, &swarmv1.UpdateConfig{Parallelism: 1}), "a")
	w.work()
	first := w.of(1)
	first.ServiceAnnotations = &swarmv1.Annotations{Labels: map[string]string{skeplabel.Publish: "127.0.0.1:80"}}
	w.service.Endpoint = &swarmv1.Endpoint{}
	w.settle()
	if w.of(1).GetId() == first.GetId() {
		t.Error("the task is not replaced")
	}
}
