package tasks_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/takeover/tasks"
)

// move calls Move in virtual time.
func move(t *testing.T, f *fakeSwarm, o tasks.Options) (err error) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { err = tasks.Move(t.Context(), f, o) })
	return err
}

func TestMove_updatesEachServiceOnceAndRemovesTheEngines(t *testing.T) {
	f := newSwarm("a", "b", "c")
	f.services[1].Endpoint.Ports = []swarm.PortConfig{{PublishedPort: 80}}
	if err := move(t, f, tasks.Options{First: []string{"c"}}); err != nil {
		t.Fatal(err)
	}
	if got := f.updates(); !slices.Equal(got, []string{"c", "b", "a"}) {
		t.Errorf("the services were updated in the order %v", got)
	}
	wantMoved(t, f)
	if got := f.nodes[0].Spec.Labels["rack"]; got != "a" {
		t.Errorf("skep's node has the label rack=%q of its engine", got)
	}
}

func TestMove_limitsTheServicesThatMoveAtATime(t *testing.T) {
	for limit, want := range map[int]int{0: 1, 1: 1, 3: 3} {
		f := newSwarm("a", "b", "c", "d", "e")
		if err := move(t, f, tasks.Options{AtOnce: limit}); err != nil {
			t.Fatal(err)
		}
		if f.atOnce != want || len(f.updates()) != 5 {
			t.Errorf("with the limit %d, %d services were updated at a time, and all in %d updates", limit, f.atOnce, len(f.updates()))
		}
	}
}

func wantMoved(t *testing.T, f *fakeSwarm) {
	t.Helper()
	if len(f.nodes) != 2 || f.nodes[0].ID != "skep0" || f.nodes[1].ID != "skep1" {
		t.Errorf("the nodes are %+v", f.nodes)
	}
	for _, n := range f.nodes {
		if _, ok := n.Spec.Labels[skeplabel.EngineLeaves]; ok || n.Spec.Availability != swarm.NodeAvailabilityActive {
			t.Errorf("%s: %+v", n.ID, n.Spec)
		}
	}
	if _, ok := f.cluster.Spec.Labels[skeplabel.Takeover]; ok {
		t.Error("the label of the takeover is still there")
	}
	for _, task := range f.tasks {
		if !strings.HasPrefix(task.NodeID, "skep") {
			t.Errorf("a task of %s is on %s", task.ServiceID, task.NodeID)
		}
	}
}

func TestMove_continuesAfterAnInterruptionAtAnyPoint(t *testing.T) {
	for at := 0; ; at++ {
		f := newSwarm("a", "b")
		f.interrupt = at
		err := move(t, f, tasks.Options{})
		if err != nil && !errors.Is(err, errInterrupted) {
			t.Fatal(err)
		}
		f.interrupt = -1
		if again := move(t, f, tasks.Options{}); again != nil {
			t.Fatalf("after %d changes: %v", at, again)
		}
		wantMoved(t, f)
		if got := f.updates(); len(got) != 2 {
			t.Errorf("after %d changes, services were updated again: %v", at, got)
		}
		if err == nil {
			return
		}
	}
}

func TestMove_changesNothingIfTasksCannotMove(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(f *fakeSwarm)
		want   string
	}{
		{"a machine without skep", func(f *fakeSwarm) { f.nodes = f.nodes[:3] }, "m1 has no node of skep with its host name and the address 10.0.0.1"},
		{"a machine that is gone", func(f *fakeSwarm) {
			f.nodes = f.nodes[:3]
			f.nodes[2].Status.State = swarm.NodeStateDown
		}, "remove node engine1"},
		{"an engine that is down", func(f *fakeSwarm) { f.nodes[2].Status.State = swarm.NodeStateDown },
			"the engine of m1 is down, and its tasks may still run"},
		{"an engine that manages", func(f *fakeSwarm) { f.nodes[0].ManagerStatus = &swarm.ManagerStatus{} }, "demote node engine0 first"},
		{"an open takeover", func(f *fakeSwarm) {
			f.cluster.Spec.Labels = map[string]string{skeplabel.Takeover: skeplabel.TakeoverOpen}
		}, "complete the takeover of its managers first"},
		{"a machine without its engine", func(f *fakeSwarm) { f.nodes = append(f.nodes, node("skep", 2, swarm.NodeAvailabilityActive)) }, "drain node skep2 until all tasks have moved"},
		{"a network with IPv6", func(f *fakeSwarm) { f.networks[0].EnableIPv6 = true }, "network app has IPv6 addresses"},
		{"a service on an engine's node ID", func(f *fakeSwarm) {
			f.services[0].Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.id==engine0"}}
		}, "node.id==engine0 of service a has the ID of an engine"},
		{"a service that fits on no node", func(f *fakeSwarm) {
			f.services[0].Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.hostname==m9"}}
		}, "no node of skep meets the constraints of service a (node.hostname==m9)"},
		{"a secret with a driver", func(f *fakeSwarm) {
			f.secrets = []swarm.Secret{{ID: "s", Spec: swarm.SecretSpec{Driver: &swarm.Driver{Name: "vault"}}}}
			f.services[0].Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
				Secrets: []*swarm.SecretReference{{SecretID: "s", SecretName: "pass"}, {SecretID: "plain"}},
			}
		}, "service a has the secret pass from the driver vault"},
		{"a network with --config-from", func(f *fakeSwarm) {
			var lan swarm.Network
			lan.Spec.Name, lan.Spec.ConfigFrom = "lan", &network.ConfigReference{Network: "conf"}
			f.tasks[0].NetworksAttachments = []swarm.NetworkAttachment{{}, {Network: lan}}
			f.tasks[1].NetworksAttachments = f.tasks[0].NetworksAttachments
		}, "service a is in the network lan"},
		{"an update that has stopped", func(f *fakeSwarm) {
			f.services[0].UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStatePaused}
		}, "the last update of service a has stopped"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newSwarm("a")
			c.change(f)
			err := move(t, f, tasks.Options{})
			var problems *tasks.ProblemsError
			if !errors.As(err, &problems) || len(problems.Problems) != 1 || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
			if len(f.changes) > 0 {
				t.Errorf("changed: %v", f.changes)
			}
		})
	}
}

// Labels of engines are those of skep's nodes, too, when their tasks move.
func TestMove_acceptsConstraintsOnLabelsOfEngines(t *testing.T) {
	f := newSwarm("a")
	f.services[0].Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.labels.rack==a", "node.hostname==m0"}}
	if err := move(t, f, tasks.Options{}); err != nil {
		t.Error(err)
	}
}

func TestMove_namesAnEngineThatGoesDownWithTasks(t *testing.T) {
	f := newSwarm("a")
	named := false
	report := func(sentence string) {
		switch {
		case sentence == "service a moves": // the engine never reports the end of its task
			f.updating, f.nodes[2].Status.State = nil, swarm.NodeStateDown
		case strings.Contains(sentence, "the engine of m1 is down") && strings.Contains(sentence, "node rm engine1"):
			named, f.updating = true, []int{0}
		case strings.HasPrefix(sentence, "service a has"):
			f.updating = []int{0}
		}
	}
	if err := move(t, f, tasks.Options{Report: report}); err != nil || !named {
		t.Errorf("ended with %v; the engine was named: %v", err, named)
	}
}
