package scheduler_test

import (
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// onMachine returns a change that makes a node one of a machine, with these plugins.
func onMachine(hostname, address string, plugins ...*swarmv1.PluginDescription) func(*swarmv1.Node) {
	return func(n *swarmv1.Node) {
		n.Description.Hostname, n.Status.Addr = hostname, address
		n.Description.Engine = &swarmv1.EngineDescription{Plugins: append(plugins, &swarmv1.PluginDescription{Type: "Volume", Name: "local"})}
	}
}

// While tasks move from engines to skep, each machine is two nodes with the same volumes.
func TestRun_aReplicaFindsItsLocalVolumeOnSkepsNodeOfTheMachine(t *testing.T) {
	skep := extension.Capabilities{Skep: true, EngineAPI: "full"}.Plugins()
	all := service("db", 1, mounting("data", ""))
	old := tasks.New(nil, all[0].(*swarmv1.Service), 1, "", time.Now())
	old.Id, old.NodeId = "old", "engine2"
	old.DesiredState, old.Status = swarmv1.TaskState_SHUTDOWN, stoppedAfterRunning()
	there := []store.Object{
		old, ready("skep1", onMachine("m1", "10.0.0.1", skep...)), ready("skep2", onMachine("m2", "10.0.0.2", skep...)),
		ready("engine2", onMachine("m2", "10.0.0.2"), available(swarmv1.NodeSpec_PAUSE)),
	}
	there = append(there, service("other", 2, constrained("node.id==skep2"))...) // it is busier
	s := newSwarmWithVolume(t, append(there, all...)...)
	if got := s.settled().Tasks.Get("db.1").GetNodeId(); got != "skep2" {
		t.Errorf("the task is on %q, want skep2, which has its data", got)
	}
}

// A task that waits for an engine gets a node of skep when the network is extended there.
func TestRun_noticesThatANetworkHasAnotherCarrier(t *testing.T) {
	network := &swarmv1.Network{
		Id: "net1", Spec: &swarmv1.NetworkSpec{Annotations: &swarmv1.Annotations{Name: "net1"}},
		DriverState: &swarmv1.Driver{Name: "overlay", Options: map[string]string{extension.OptionCarrier: extension.CarrierEngines}},
	}
	skep := &swarmv1.PluginDescription{Type: "Network", Name: "skep"}
	there := []store.Object{network, ready("skep1", onMachine("m1", "10.0.0.1", skep))}
	s := newSwarm(t, append(there, service("web", 1, &swarmv1.TaskSpec{Networks: []*swarmv1.NetworkAttachmentConfig{{Target: "net1"}}})...)...)
	if got := s.settled().Tasks.Get("web.1").GetNodeId(); got != "" {
		t.Fatalf("the task is on %s, which is not in its network", got)
	}
	s.do(func(tx *store.Tx) error {
		n := store.Copy(tx.Networks.Get("net1"))
		n.DriverState = &swarmv1.Driver{Name: "overlay", Options: map[string]string{extension.OptionCarrier: extension.CarrierBoth}}
		return tx.Update(n)
	})
	s.until("the task has a node", func(v *store.View) bool { return v.Tasks.Get("web.1").GetNodeId() == "skep1" })
}

func TestRun_aReplicaFromAComposeFileKeepsTheMachineOfItsAddress(t *testing.T) {
	host := &swarmv1.TaskSpec{Networks: []*swarmv1.NetworkAttachmentConfig{{Target: "net1"}}}
	port := []*swarmv1.PortConfig{{PublishedPort: 80, PublishMode: swarmv1.PortConfig_HOST}}
	crash := func(s *swarm, next *swarmv1.Task) {
		s.end("web.1")
		extension.SetNotes(next, extension.TaskNotes{})
	}
	beside := func(_ *swarm, next *swarmv1.Task) { extension.SetNotes(next, extension.TaskNotes{Replaces: "web.1"}) }
	drain := func(s *swarm, _ *swarmv1.Task) { s.node("a", available(swarmv1.NodeSpec_DRAIN)) }
	exclude := func(_ *swarm, next *swarmv1.Task) { next.Spec = constrained("node.id!=a") }
	unlabel := func(_ *swarm, next *swarmv1.Task) { next.ServiceAnnotations = &swarmv1.Annotations{Name: "web"} }
	for name, c := range map[string]struct {
		spec   *swarmv1.TaskSpec
		ports  []*swarmv1.PortConfig
		change func(s *swarm, next *swarmv1.Task)
		want   string
	}{
		"an update on the host network":  {host, nil, nil, "a"},
		"an update with a host port":     {nil, port, nil, "a"},
		"a crash":                        {host, nil, crash, "a"},
		"start-first waits for the port": {nil, port, beside, ""},
		"a drain":                        {host, nil, drain, "b"},
		"a constraint":                   {nil, port, exclude, "b"},
		"not from a Compose file":        {host, nil, unlabel, "b"},
		"neither network nor port":       {nil, nil, nil, "b"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				plugin := &swarmv1.PluginDescription{Type: "Network", Name: "host"}
				s := newSwarm(t, ready("a", onMachine("a", "10.0.0.1", plugin)), &swarmv1.Network{
					Id: "net1", Spec: &swarmv1.NetworkSpec{
						Annotations: &swarmv1.Annotations{Name: "host"}, DriverConfig: &swarmv1.Driver{Name: "host"},
					},
				})
				web := service("web", 1, c.spec)
				web[0].(*swarmv1.Service).Spec.Annotations.Labels = map[string]string{skeplabel.Compose: "true"}
				web[1].(*swarmv1.Task).Endpoint = &swarmv1.Endpoint{Spec: &swarmv1.EndpointSpec{Ports: c.ports}}
				s.create(append(web, service("other", 3, nil)...)...)
				s.expectNode("web.1", "a")
				s.create(ready("b", onMachine("b", "10.0.0.2", plugin)))
				next := s.successor("web.1", c.spec)
				if c.change != nil {
					c.change(s, next)
				}
				s.create(next)
				s.expectNode("web.1+", c.want)
				if c.want == "" {
					drain(s, nil)
					s.expectNode("web.1+", "b")
				}
			})
		})
	}
}
