package deploy

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/deploy/plan"
	"github.com/skep/skep/internal/deploy/progress"
)

// The task fails after the rollout has listed the tasks, and before it lists the services.
func TestReport_showsTheLogOfATaskThatFailsDuringAPoll(t *testing.T) {
	web := swarm.Service{ID: "web", UpdateStatus: &swarm.UpdateStatus{State: swarm.UpdateStatePaused, Message: "update paused"}}
	web.Spec.Name = "web"
	task := swarm.Task{ID: "new", ServiceID: web.ID, Slot: 1, Status: swarm.TaskStatus{State: swarm.TaskStateAssigned}}
	task.Spec.ContainerSpec = &swarm.ContainerSpec{TTY: true}
	d := deploymentAt(t, func(w http.ResponseWriter, r *http.Request) {
		var answer any
		switch r.URL.Path {
		case "/tasks":
			answer = []swarm.Task{task}
		case "/services":
			task.Status = swarm.TaskStatus{State: swarm.TaskStateFailed, Err: "non-zero exit"}
			answer = []swarm.Service{web}
		case "/tasks/new/logs":
			answer = "no settings"
		}
		if err := json.NewEncoder(w).Encode(answer); err != nil {
			t.Error(err)
		}
	})
	var out strings.Builder
	d.cfg.Progress = &out
	s := &step{Service: &plan.Service{Name: "web"}, tracker: progress.NewTracker(progress.Deployed, nil)}
	r := &rollout{Deployment: d, steps: []*step{s}}
	err := r.run(t.Context())
	r.report(t.Context(), err != nil)
	if !strings.Contains(out.String(), "Task new of web: non-zero exit") || !strings.Contains(out.String(), "no settings") {
		t.Errorf("got %v and %q, want the task's error and its log", err, &out)
	}
}
