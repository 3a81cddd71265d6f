package actions

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"
)

func TestRollback_showsDigestsOnlyIfTagsAreTheSame(t *testing.T) {
	const now, before = "web:1@sha256:0123456789abcdef", "web:1@sha256:fedcba9876543210"
	for _, c := range []struct{ now, next, wantNow, wantNext string }{
		{now, "web:0@sha256:fedcba9876543210", "web:1", "web:0"},
		{now, before, "web:1@sha256:0123456789ab", "web:1@sha256:fedcba987654"},
		{now, "web:1", "web:1@sha256:0123456789ab", "web:1"},
	} {
		if a, b := imageTexts(c.now, c.next); a != c.wantNow || b != c.wantNext {
			t.Errorf("%s to %s is shown as %s to %s", c.now, c.next, a, b)
		}
	}
}

func TestRollback_saysWhatARestartHasChanged(t *testing.T) {
	p := withService(t, func(s *swarm.Service) {
		previous := s.Spec
		s.PreviousSpec = &previous
		s.Spec.TaskTemplate.ForceUpdate = 1
	})
	wantText(t, p.get("/actions/service/web1/rollback"), "The previous settings are the same as the present ones.", "3 tasks are replaced")
}

func TestRollback_saysThatTheRestOfAStackStays(t *testing.T) {
	p := withService(t, func(s *swarm.Service) { s.Spec.Labels = map[string]string{"com.docker.stack.namespace": "shop"} })
	wantText(t, p.get("/actions/service/web1/rollback"), "The other services of the stack shop stay as they are")
}

func TestRollback_ofAPausedUpdateKeepsTheOldTasks(t *testing.T) {
	p := withService(t, func(s *swarm.Service) { s.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStatePaused} })
	wantText(t, p.get("/actions/service/web1/rollback"), "tasks with the previous settings stay")
}

func TestRollback_isRefusedWithoutItsSecret(t *testing.T) {
	p := withService(t, func(s *swarm.Service) {
		file := &swarm.SecretReferenceFileTarget{Name: "key"}
		gone := &swarm.SecretReference{SecretID: "gone", SecretName: "key", File: file}
		s.PreviousSpec.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{gone}
	})
	wantText(t, p.get("/actions/service/web1/rollback"), "need the secret key, which has been removed")
}

func TestRollback_isDoneByDocker(t *testing.T) {
	p := withService(t, func(s *swarm.Service) {
		s.Spec.TaskTemplate.ContainerSpec.Env = []string{"ADDED=1"}
		s.PreviousSpec.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}}
	})
	wantText(t, p.get("/actions/service/web1/rollback"), "one on each node", "Environment: ADDED", "not set")
	if request, _ := storedSpec(t, p, "rollback"); !strings.Contains(request, "rollback=previous") || !strings.Contains(request, "version=42") {
		t.Errorf("the request is %s", request)
	}
}
