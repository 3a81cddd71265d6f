package tasks_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/takeover/tasks"
)

func TestCheck_describesTheWholeMove(t *testing.T) {
	f := newSwarm("api", "db", "web", "worker")
	f.stop(func(t swarm.Task) bool { return t.ServiceID == "db" && t.NodeID == "engine1" })
	f.services[2].Endpoint.Ports = []swarm.PortConfig{{PublishedPort: 80}}
	f.services[3].Spec.UpdateConfig = &swarm.UpdateConfig{Parallelism: 0}
	const want = `The engines have 9 tasks. Steps:
  1. extend these networks to skep's nodes, each with a new subnet that will replace its present one: app
  2. pause the engines of m0, m1, and let skep's nodes there take tasks
  3. replace the tasks of these services in this order, 1 service at a time:
       worker: 2 tasks; it is down until a new task runs
       web: 2 tasks; its published ports refuse connections while its last old task stops
       api: 2 tasks
       db: 1 task; it is down until a new task runs
  4. end the engines' tasks of these global services, which run twice on each machine until then: agent
  5. let the engines of m0, m1 leave the swarm
`
	options := tasks.Options{First: []string{"worker"}}
	got, err := tasks.Check(t.Context(), f, options)
	if err != nil || got.Steps != want || !got.Final || len(f.changes) > 0 {
		t.Errorf("got %v after the changes %v, final %v:\n%s", err, f.changes, got.Final, got.Steps)
	}
	if err := move(t, f, options); err != nil {
		t.Fatal(err)
	}
	if got, err := tasks.Check(t.Context(), f, options); err != nil || got.Final {
		t.Errorf("after the move, got %+v, %v", got, err)
	}
}

func TestCheck_namesWorkThatRunsAgain(t *testing.T) {
	f := newSwarm("import")
	f.services[0].Spec.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
	f.services[1].Spec.Mode = swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}}
	f.networks[0].Attachable = true
	got, err := tasks.Check(t.Context(), f, tasks.Options{})
	for _, want := range []string{"import: 2 tasks; its work is interrupted", "must not: agent", "next start: app"} {
		if err != nil || !strings.Contains(got.Steps, want) {
			t.Errorf("got %v, and no %q in\n%s", err, want, got.Steps)
		}
	}
}

func TestCheck_refusesWhatWouldMeanSomethingElseOnSkepsNodes(t *testing.T) {
	f := newSwarm()
	f.services[0].Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.id != engine0"}}
	f.nodes[2].Spec.Availability = swarm.NodeAvailabilityPause
	_, err := tasks.Check(t.Context(), f, tasks.Options{})
	refused, ok := errors.AsType[*tasks.ProblemsError](err)
	if !ok || len(refused.Problems) != 2 {
		t.Fatalf("got %v, want two problems", err)
	}
	if !strings.Contains(refused.Problems[0], "m1 is paused") || !strings.Contains(refused.Problems[1], "ID of an engine") {
		t.Errorf("got %v", err)
	}
}

func TestMove_replacesATaskThatWaitsForItsRestart(t *testing.T) {
	f := newSwarm("cron")
	f.stop(func(t swarm.Task) bool { return t.ServiceID == "cron" && t.NodeID == "engine1" })
	f.tasks[0].DesiredState, f.tasks[0].Status.State = swarm.TaskStateReady, swarm.TaskStateReady
	if err := move(t, f, tasks.Options{}); err != nil {
		t.Fatal(err)
	}
}
