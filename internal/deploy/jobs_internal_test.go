package deploy

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/deploy/plan"
	"github.com/skep/skep/internal/deploy/progress"
)

func TestAwaitedRun_ofARollbackAssumesThatAMigrationNeedsAllServices(t *testing.T) {
	running := []swarm.Task{{Status: swarm.TaskStatus{State: swarm.TaskStateRunning}}}
	migration := swarm.Service{JobStatus: &swarm.JobStatus{}}
	migration.Spec.Mode.ReplicatedJob = &swarm.ReplicatedJob{}
	snapshots := map[string]progress.Snapshot{"db": {Tasks: running}, "migrate": {Service: migration, Tasks: running}}
	for restores, waits := range map[int]bool{0: false, 1: true} {
		r := &rollout{Deployment: &Deployment{Plan: &plan.Plan{Restores: restores}}}
		reason := r.awaitedRun(&step{Service: &plan.Service{Name: "db"}, stopsTasks: true}, snapshots)
		if (reason != "") != waits {
			t.Errorf("when the plan restores %d, the reason to wait is %q", restores, reason)
		}
	}
}
