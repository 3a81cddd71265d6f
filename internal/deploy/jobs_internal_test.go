package deploy

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/deploy/plan"
	"github.com/skep/skep/internal/deploy/progress"
	"github.com/skep/skep/internal/swarm/model/extension"
)

func TestAwaitedRun_ofARollbackAssumesThatAMigrationNeedsAllServices(t *testing.T) {
	running := []extension.Task{{Task: swarm.Task{Status: swarm.TaskStatus{State: swarm.TaskStateRunning}}}}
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

func TestAwaitedRun_waitsForOnlyOneRunOfAScheduledJobThatNeedsTheService(t *testing.T) {
	running := []extension.Task{{Task: swarm.Task{Status: swarm.TaskStatus{State: swarm.TaskStateRunning}}}}
	job := swarm.Service{JobStatus: &swarm.JobStatus{}}
	job.Spec.Mode.ReplicatedJob = &swarm.ReplicatedJob{}
	job.Spec.Labels = map[string]string{"skep.schedule": "@every 1s", "skep.after": "db"}
	snapshots := map[string]progress.Snapshot{"db": {Tasks: running}, "report": {Service: job, Tasks: running}}
	r := &rollout{Deployment: &Deployment{Plan: &plan.Plan{}}}
	restart := &step{Service: &plan.Service{Name: "db"}, stopsTasks: true}
	for _, run := range []uint64{7, 7, 8} {
		job.JobStatus.JobIteration.Index = run
		if reason := r.awaitedRun(restart, snapshots); (reason != "") != (run == 7) {
			t.Errorf("during run %d, the reason to wait is %q", run, reason)
		}
	}
}
