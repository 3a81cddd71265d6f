package control_test

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestKeepRun_refusesOnlyWhatWouldEndARun(t *testing.T) {
	const (
		running  = swarmv1.TaskState_RUNNING
		complete = swarmv1.TaskState_COMPLETE
		ready    = swarmv1.TaskState_READY
	)
	const (
		ok      = codes.OK
		refused = codes.AlreadyExists
	)
	for _, c := range []struct {
		schedule       string
		state, desired swarmv1.TaskState
		keepRun        bool
		update, remove codes.Code
	}{
		{"", running, complete, true, refused, refused},
		{"", swarmv1.TaskState_ASSIGNED, complete, true, refused, refused},
		{"", running, complete, false, ok, ok},
		{"", complete, complete, true, ok, ok},
		{"", ready, ready, true, ok, ok},
		{"@daily", running, complete, true, ok, refused},
	} {
		s := newSwarm(t)
		job := s.service(t, scheduledSpec(c.schedule))
		s.add(t, task("a", job, 0, "node", c.state, c.desired))
		_, update := s.UpdateService(t.Context(), &swarmv1.UpdateServiceRequest{
			ServiceId: job.GetId(), ServiceVersion: job.GetMeta().GetVersion(),
			Spec: scheduledSpec(c.schedule, image("b")), KeepRun: c.keepRun,
		})
		_, remove := s.RemoveService(t.Context(), &swarmv1.RemoveServiceRequest{ServiceId: job.GetId(), KeepRun: c.keepRun})
		if status.Code(update) != c.update || status.Code(remove) != c.remove {
			t.Errorf("%+v: got %v and %v", c, update, remove)
		}
	}
}

func TestKeepRun_waitsForASilentNodeUntilItIsDrained(t *testing.T) {
	for availability, want := range map[swarmv1.NodeSpec_Availability]codes.Code{
		swarmv1.NodeSpec_ACTIVE: codes.AlreadyExists, swarmv1.NodeSpec_DRAIN: codes.OK,
	} {
		s := newSwarm(t)
		job := s.service(t, scheduledSpec(""))
		silent := node("silent", swarmv1.NodeRole_WORKER)
		silent.Spec.Availability = availability
		silent.Status = &swarmv1.NodeStatus{State: swarmv1.NodeStatus_DOWN}
		run := task("a", job, 0, "silent", swarmv1.TaskState_RUNNING, swarmv1.TaskState_SHUTDOWN)
		extension.SetNotes(run, extension.TaskNotes{StopDeferred: true})
		s.add(t, silent, run)
		_, err := s.RemoveService(t.Context(), &swarmv1.RemoveServiceRequest{ServiceId: job.GetId(), KeepRun: true})
		if status.Code(err) != want {
			t.Errorf("with the availability %v: got %v, want %v", availability, err, want)
		}
	}
}

func TestUpdateService_neverHoldsAServiceAgain(t *testing.T) {
	s := newSwarm(t)
	held := webSpec("web")
	held.Annotations.Labels = map[string]string{skeplabel.HeldLabel: "true"}
	id := s.service(t, held).GetId()
	if started := must[*swarmv1.Service](t)(s.updateServiceSpec(t, id, webSpec("web"))); started.GetPreviousSpec() != nil {
		t.Error("a rollback would hold the service again")
	}
	_, err := s.updateServiceSpec(t, id, held)
	wantError(t, err, codes.InvalidArgument, "only a new service can get the label skep-deploy.held")
}
