package control_test

import (
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control"
	"github.com/skep/skep/internal/swarm/model/runoptions"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestRunOptions_thatTheManagersForbid(t *testing.T) {
	s := newSwarm(t)
	old := s.service(t, withRunOptions("old", "--privileged")) // before the managers were restarted
	policy, err := runoptions.ParsePolicy("shm-size")
	if err != nil {
		t.Fatal(err)
	}
	s.Server = control.New(control.Config{Store: s.store, Raft: s.raft, Patience: time.Minute, RunOptions: policy})
	s.service(t, withRunOptions("a", "--shm-size 1m"))
	_, err = s.tryService(t, withRunOptions("b", "--shm-size 1m --privileged"))
	wantError(t, err, codes.PermissionDenied, "label skep.run: the managers of this swarm forbid --privileged (--allow-run-options)")

	update := func(label string) error {
		spec := withRunOptions("old", label)
		spec.Mode = &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: 4}}
		_, err := s.updateServiceSpec(t, old.GetId(), spec)
		return err
	}
	if err := update("--privileged"); err != nil {
		t.Errorf("a service that has the option cannot be scaled: %v", err)
	}
	wantError(t, update("--privileged --pid host"), codes.PermissionDenied, "label skep.run: the managers of this swarm forbid --pid (--allow-run-options)")
}

func TestRunOptions_doNotReturnWithARollback(t *testing.T) {
	s := newSwarm(t)
	manual := s.service(t, withRunOptions("manual", "--privileged"))
	automatic := s.service(t, withRunOptions("automatic", "--privileged"))
	kept := s.service(t, withRunOptions("kept", "--privileged"))
	policy, err := runoptions.ParsePolicy("shm-size")
	if err != nil {
		t.Fatal(err)
	}
	s.Server = control.New(control.Config{Store: s.store, Raft: s.raft, Patience: time.Minute, RunOptions: policy})
	update := func(service *swarmv1.Service, options string, onFailure swarmv1.UpdateConfig_FailureAction) {
		spec := withRunOptions(service.GetSpec().GetAnnotations().GetName(), options)
		spec.Update = &swarmv1.UpdateConfig{FailureAction: onFailure}
		if _, err := s.updateServiceSpec(t, service.GetId(), spec); err != nil {
			t.Fatal(err)
		}
	}
	rollBack := func(service *swarmv1.Service) error {
		_, err := s.rollBack(t, service.GetId())
		return err
	}

	update(manual, "--shm-size 1m", swarmv1.UpdateConfig_PAUSE)
	wantError(t, rollBack(manual), codes.PermissionDenied,
		"label skep.run: the managers of this swarm forbid --privileged (--allow-run-options)")

	update(automatic, "--shm-size 1m", swarmv1.UpdateConfig_ROLLBACK)
	if previous := s.store.View().Services.Get(automatic.GetId()).GetPreviousSpec(); previous != nil {
		t.Errorf("the orchestrator could roll back to %v", previous)
	}
	update(automatic, "--shm-size 2m", swarmv1.UpdateConfig_ROLLBACK)
	if err := rollBack(automatic); err != nil {
		t.Errorf("rollback to allowed options: %v", err)
	}

	update(kept, "--privileged", swarmv1.UpdateConfig_ROLLBACK)
	if err := rollBack(kept); err != nil {
		t.Errorf("rollback of a service that still has the option: %v", err)
	}
}

func withRunOptions(name, options string) *swarmv1.ServiceSpec {
	spec := webSpec(name)
	spec.Annotations.Labels = map[string]string{skeplabel.Run: options}
	return spec
}
