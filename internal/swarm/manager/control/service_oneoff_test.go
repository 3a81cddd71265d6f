package control_test

import (
	"testing"

	"google.golang.org/grpc/codes"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestOneOff_isUnlistedUnchangeableAndRemovedWithItsService(t *testing.T) {
	spec := webSpec("web-run-1")
	spec.Annotations = labelled("web-run-1", map[string]string{skeplabel.OneOff: "web"})
	s := newSwarm(t, &swarmv1.Service{Id: "job", Spec: spec})
	web := s.service(t, webSpec("web"))
	listed := func(f *swarmv1.ListServicesRequest_Filters) []*swarmv1.Service {
		found, err := s.ListServices(t.Context(), &swarmv1.ListServicesRequest{Filters: f})
		return must[*swarmv1.ListServicesResponse](t)(found, err).GetServices()
	}
	if all := listed(nil); len(all) != 1 || all[0].GetId() != web.GetId() {
		t.Errorf("the list has %v", all)
	}
	byLabel := &swarmv1.ListServicesRequest_Filters{Labels: map[string]string{skeplabel.OneOff: ""}}
	if all := listed(byLabel); len(all) != 1 || all[0].GetId() != "job" {
		t.Errorf("the filter finds %v", all)
	}

	const refusal = "the label skep.one-off marks the jobs of skep run, which cannot be created or updated this way"
	_, err := s.tryService(t, spec)
	wantError(t, err, codes.InvalidArgument, refusal)
	_, err = s.updateServiceSpec(t, "job", webSpec("web-run-1"))
	wantError(t, err, codes.InvalidArgument, refusal)

	must[*swarmv1.RemoveServiceResponse](t)(s.RemoveService(t.Context(), &swarmv1.RemoveServiceRequest{ServiceId: web.GetId()}))
	if all := listed(byLabel); len(all) != 0 {
		t.Errorf("left: %v", all)
	}
}
