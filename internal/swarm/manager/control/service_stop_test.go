package control_test

import (
	"testing"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// setStop adds or removes the label, and changes nothing else.
func (s *swarm) setStop(t *testing.T, service *swarmv1.Service, isStopped bool) (*swarmv1.Service, error) {
	t.Helper()
	spec := proto.CloneOf(skeplabel.WithoutStop(service.GetSpec()))
	if isStopped {
		spec.Annotations.Labels[skeplabel.Stop] = "true"
	}
	updated, err := s.UpdateService(t.Context(), &swarmv1.UpdateServiceRequest{
		ServiceId: service.GetId(), ServiceVersion: service.GetMeta().GetVersion(), Spec: spec,
	})
	return updated.GetService(), err
}

func TestStop_isNoVersionToRollBackToAndMakesUpNoRun(t *testing.T) {
	s := newSwarm(t)
	stopped := must[*swarmv1.Service](t)(s.setStop(t, s.service(t, scheduledSpec("@daily")), true))
	started := must[*swarmv1.Service](t)(s.setStop(t, stopped, false))
	if stopped.GetPreviousSpec() != nil || started.GetPreviousSpec() != nil {
		t.Errorf("the previous specs are %v and %v", stopped.GetPreviousSpec(), started.GetPreviousSpec())
	}
	if stopped.GetJobStatus().GetScheduleChangedAt() != nil || started.GetJobStatus().GetScheduleChangedAt() == nil {
		t.Errorf("the schedule does not count from the start: %v", started.GetJobStatus())
	}
}
