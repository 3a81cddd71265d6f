package startorder_test

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/startorder"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestTaskReason_aGlobalServiceWaitsForTheJobOnItsOwnNode(t *testing.T) {
	const waits = "waits for job prepare to complete on this node"
	on := func(node, image string, t *swarmv1.Task) *swarmv1.Task {
		t.NodeId, t.Spec = node, imageSpec(image)
		return t
	}
	run := func(state swarmv1.TaskState) store.Object {
		return on("b", "", ofRun(1, task("job-b", "prepare", state, "")))
	}
	earlier := func(image string) store.Object {
		return on("b", image, task("earlier", "agent", swarmv1.TaskState_FAILED, ""))
	}
	for name, test := range map[string]struct {
		there  []store.Object
		change func(job, s *swarmv1.Service)
		want   string
	}{
		"the job has no task there yet":       {want: waits},
		"it runs":                             {there: []store.Object{run(swarmv1.TaskState_RUNNING)}, want: waits},
		"it has failed":                       {there: []store.Object{run(swarmv1.TaskState_FAILED)}, want: waits},
		"it is complete":                      {there: []store.Object{run(swarmv1.TaskState_COMPLETE)}},
		"the node has had an earlier version": {there: []store.Object{earlier("v1")}, want: waits},
		"the node has had this version":       {there: []store.Object{earlier("v2")}},
		"the job does not use the node": {change: func(job, _ *swarmv1.Service) {
			job.Spec.Task.Placement = &swarmv1.Placement{Constraints: []string{"node.id==a"}}
		}},
		"the job has a schedule": {change: func(job, _ *swarmv1.Service) {
			job.Spec.Annotations.Labels[skeplabel.Schedule] = "@daily"
		}},
		"the service is rolled back": {change: func(_, s *swarmv1.Service) {
			s.UpdateStatus = &swarmv1.UpdateStatus{State: swarmv1.UpdateStatus_ROLLBACK_COMPLETED}
		}},
	} {
		prepare, agent := job("prepare", 0), service("", "agent", "prepare")
		prepare.Spec.Mode = &swarmv1.ServiceSpec_GlobalJob{GlobalJob: &swarmv1.GlobalJob{}}
		agent.Spec.Mode, agent.Spec.Task = &swarmv1.ServiceSpec_Global{Global: &swarmv1.GlobalService{}}, imageSpec("v2")
		if test.change != nil {
			test.change(prepare, agent)
		}
		next := on("b", "v2", task("next", "agent", swarmv1.TaskState_NEW, ""))
		v := view(t, append(test.there, &swarmv1.Node{Id: "a"}, &swarmv1.Node{Id: "b"}, prepare, agent, next,
			on("a", "", ofRun(1, task("job-a", "prepare", swarmv1.TaskState_COMPLETE, ""))),
			on("a", "v2", task("agent-a", "agent", swarmv1.TaskState_RUNNING, "")))...)
		confirmed := func(*swarmv1.Task) bool { return true }
		if got, _ := startorder.TaskReason(v, agent, next, second(0), confirmed); got.Text != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}
