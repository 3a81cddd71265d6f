package scheduler_test

import (
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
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
	skep := &swarmv1.PluginDescription{Type: "Engine API", Name: "full"}
	all := service("db", 1, mounting("data", ""))
	old := tasks.New(nil, all[0].(*swarmv1.Service), 1, "", time.Now())
	old.Id, old.NodeId = "old", "engine2"
	old.DesiredState, old.Status = swarmv1.TaskState_SHUTDOWN, stoppedAfterRunning()
	there := []store.Object{
		old, ready("skep1", onMachine("m1", "10.0.0.1", skep)), ready("skep2", onMachine("m2", "10.0.0.2", skep)),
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
