package actions

import (
	"net/http"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"
)

// containers returns a page for a running container c1, a stopped one c2, and c3 of task 3 of web.
func containers(t *testing.T) *page {
	o := objects()
	add := func(id, name string, running bool, labels map[string]string) {
		state := &container.State{Status: "exited"}
		if running {
			state = &container.State{Status: "running", Running: true}
		}
		o["/containers/"+id+"/json"] = container.InspectResponse{
			ID: id, Name: "/" + name, State: state, Config: &container.Config{Labels: labels},
			Mounts: []container.MountPoint{{Name: "data"}, {Source: "/etc"}},
		}
	}
	add("c1", "tool", true, nil)
	add("c2", "old", false, nil)
	add("c3", "web.3", true, map[string]string{"com.docker.swarm.task.id": "3", "com.docker.swarm.service.name": "web"})
	task := swarm.Task{ID: "3", ServiceID: "web1", NodeID: "node2", Status: swarm.TaskStatus{State: swarm.TaskStateRunning, ContainerStatus: &swarm.ContainerStatus{ContainerID: "c3"}}}
	o["/tasks/3"] = task
	task.ID, task.Spec.RestartPolicy = "once", &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionOnFailure}
	o["/tasks/once"] = task
	task.ID, task.Status.ContainerStatus = "far", &swarm.ContainerStatus{ContainerID: "elsewhere"}
	o["/tasks/far"] = task
	task.ID, task.Status.State = "ended", swarm.TaskStateFailed
	o["/tasks/ended"] = task
	return newPage(t, testView(), o, false)
}

func TestContainer_dialogsSayWhatIsLost(t *testing.T) {
	p := containers(t)
	wantDialogs(t, p, map[string][]string{
		"container/c1/stop":    {"Stop tool", "Its files stay, and it can be started again."},
		"container/c1/restart": {"Restart tool", "Its processes end and start again."},
		"container/c1/remove":  {"It runs, and is killed.", "Its files and logs are deleted.", "Its volume stays: data.", "This cannot be undone."},
		"container/c2/start":   {"Start old", "with the files that it has."},
	})
	wantNoText(t, p.get("/actions/container/c2/remove"), "is killed")
}

func TestContainer_refusesWhatHasNoEffect(t *testing.T) {
	ofService := "web.3 belongs to the service web, which replaces it when it stops."
	wantRefusals(t, containers(t), map[string]string{
		"container/c1/start":   "It runs already.",
		"container/c2/stop":    "It does not run.",
		"container/c3/stop":    ofService,
		"container/c3/restart": ofService,
		"container/c3/remove":  ofService,
		"task/ended/restart":   "ended does not run.",
		"task/far/restart":     "The container runs on n2, which this Docker API does not reach.",
	})
}

func TestContainer_actionsReachTheirContainer(t *testing.T) {
	wantRequests(t, containers(t), map[string]string{
		"container/c1/stop":    "POST /containers/c1/stop?",
		"container/c1/restart": "POST /containers/c1/restart?",
		"container/c1/remove":  "DELETE /containers/c1?force=1",
		"container/c2/start":   "POST /containers/c2/start?",
		"task/3/restart":       "POST /containers/c3/stop?",
	})
}

func TestContainer_isNotRemovedIfItHasStartedMeanwhile(t *testing.T) {
	p := containers(t)
	w := p.submit("/actions/container/c1/remove", "state", "exited")
	wantText(t, w, "This has changed since the page was opened.", "It runs, and is killed.")
	if w.Code != http.StatusConflict || len(p.docker.calls) > 0 {
		t.Errorf("answer is %d, requests are %q", w.Code, p.docker.calls)
	}
}

func TestRestartTask_saysWhetherThereIsASuccessor(t *testing.T) {
	p := containers(t)
	wantDialogs(t, p, map[string][]string{
		"task/3/restart":    {"Restart web.3", "Its container on n2 stops.", "A new task takes its place"},
		"task/once/restart": {"restarts tasks with the condition on-failure, so there may be no successor."},
	})
	wantNoText(t, p.get("/actions/task/once/restart"), "A new task takes its place")
}

func TestRestartTask_expectsTheStopUnlessItIsRefused(t *testing.T) {
	for refusal, want := range map[string]bool{"": true, "the engine is busy": false} {
		p := containers(t)
		p.docker.refuse = refusal
		p.submit("/actions/task/3/restart")
		if got := p.feed.expected["3"]; got != want {
			t.Errorf("with the refusal %q, the stop is expected: %t", refusal, got)
		}
	}
}
