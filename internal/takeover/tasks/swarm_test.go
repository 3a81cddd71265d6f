package tasks_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

var errInterrupted = errors.New("interrupted")

// fakeSwarm behaves like a swarm of skep's managers. Updates of services take until the next look at it.
type fakeSwarm struct {
	cluster  swarm.Swarm
	nodes    []swarm.Node
	services []swarm.Service
	tasks    []swarm.Task
	networks []network.Summary
	secrets  []swarm.Secret

	updating  []int    // indexes of services
	atOnce    int      // the most services that were updated at a time
	changes   []string // what was changed
	interrupt int      // after this number of changes, all requests fail
}

// newSwarm returns a swarm of two machines, each with an engine and skep. Each of the services has a task on
// both engines, and so has a global one.
func newSwarm(services ...string) *fakeSwarm {
	f := &fakeSwarm{interrupt: -1, networks: []network.Summary{overlay("app", extension.CarrierEngines)}}
	for i := range 2 {
		f.nodes = append(f.nodes, node("engine", i, swarm.NodeAvailabilityActive), node("skep", i, swarm.NodeAvailabilityDrain))
	}
	f.nodes[0].Spec.Labels = map[string]string{"rack": "a"}
	for _, name := range services {
		f.services = append(f.services, swarm.Service{ID: name, Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: name}}})
	}
	f.services = append(f.services, swarm.Service{ID: "agent", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "agent"}, Mode: swarm.ServiceMode{Global: &swarm.GlobalService{}}}})
	for _, s := range f.services {
		f.run(s, "engine0", "engine1")
	}
	return f
}

func node(kind string, i int, a swarm.NodeAvailability) swarm.Node {
	n := swarm.Node{ID: fmt.Sprint(kind, i), Status: swarm.NodeStatus{State: swarm.NodeStateReady, Addr: fmt.Sprint("10.0.0.", i)}}
	n.Spec.Availability, n.Description.Hostname = a, fmt.Sprint("m", i)
	n.Description.Engine.Plugins = []swarm.PluginDescription{{Type: "Volume", Name: "local"}}
	if kind == "skep" {
		n.Description.Engine.Plugins = append(n.Description.Engine.Plugins, swarm.PluginDescription{Type: "Engine API", Name: "full"})
	}
	return n
}

func overlay(name, carrier string) network.Summary {
	return network.Summary{Network: network.Network{Name: name, Options: map[string]string{extension.OptionCarrier: carrier}}}
}

func (f *fakeSwarm) run(s swarm.Service, nodes ...string) {
	for _, n := range nodes {
		f.tasks = append(f.tasks, swarm.Task{
			ServiceID: s.ID, NodeID: n, Spec: s.Spec.TaskTemplate, DesiredState: swarm.TaskStateRunning, Status: swarm.TaskStatus{State: swarm.TaskStateRunning},
		})
	}
}

func (f *fakeSwarm) stop(which func(swarm.Task) bool) { f.tasks = slices.DeleteFunc(f.tasks, which) }

// change records a change, and fails if the swarm was interrupted.
func (f *fakeSwarm) change(format string, args ...any) error {
	if len(f.changes) == f.interrupt {
		return errInterrupted
	}
	f.changes = append(f.changes, fmt.Sprintf(format, args...))
	return nil
}

func (f *fakeSwarm) SwarmInspect(context.Context, client.SwarmInspectOptions) (client.SwarmInspectResult, error) {
	if len(f.updating) > 0 {
		s := f.services[f.updating[0]]
		f.updating = f.updating[1:]
		f.stop(func(t swarm.Task) bool { return t.ServiceID == s.ID })
		f.run(s, "skep0", "skep1")
	}
	return client.SwarmInspectResult{Swarm: f.cluster}, nil
}

func (f *fakeSwarm) SwarmUpdate(_ context.Context, o client.SwarmUpdateOptions) (client.SwarmUpdateResult, error) {
	err := f.change("label %q", o.Spec.Labels[skeplabel.Takeover])
	if err == nil {
		f.cluster.Spec = o.Spec
		f.networks = []network.Summary{overlay("app", extension.CarrierBoth)}
	}
	return client.SwarmUpdateResult{}, err
}

func (f *fakeSwarm) NodeList(context.Context, client.NodeListOptions) (client.NodeListResult, error) {
	return client.NodeListResult{Items: slices.Clone(f.nodes)}, nil
}

func (f *fakeSwarm) NodeUpdate(_ context.Context, id string, o client.NodeUpdateOptions) (client.NodeUpdateResult, error) {
	leaves := o.Spec.Labels[skeplabel.EngineLeaves]
	if err := f.change("%s %s %s", id, o.Spec.Availability, leaves); err != nil {
		return client.NodeUpdateResult{}, err
	}
	for i, n := range f.nodes {
		switch {
		case n.ID == leaves:
			f.nodes[i].Status.State = swarm.NodeStateDown
		case n.ID != id:
		case n.Spec.Availability != swarm.NodeAvailabilityActive && o.Spec.Availability == swarm.NodeAvailabilityActive:
			f.run(f.services[len(f.services)-1], id)
		case o.Spec.Availability == swarm.NodeAvailabilityDrain:
			f.stop(func(t swarm.Task) bool { return t.NodeID == id })
		}
		if n.ID == id {
			f.nodes[i].Spec = o.Spec
		}
	}
	return client.NodeUpdateResult{}, nil
}

func (f *fakeSwarm) NodeRemove(_ context.Context, id string, _ client.NodeRemoveOptions) (client.NodeRemoveResult, error) {
	err := f.change("%s removed", id)
	if err == nil {
		f.nodes = slices.DeleteFunc(f.nodes, func(n swarm.Node) bool { return n.ID == id })
	}
	return client.NodeRemoveResult{}, err
}

func (f *fakeSwarm) ServiceList(context.Context, client.ServiceListOptions) (client.ServiceListResult, error) {
	return client.ServiceListResult{Items: slices.Clone(f.services)}, nil
}

func (f *fakeSwarm) ServiceUpdate(_ context.Context, id string, o client.ServiceUpdateOptions) (client.ServiceUpdateResult, error) {
	err := f.change("service %s updated", id)
	if err == nil {
		i := slices.IndexFunc(f.services, func(s swarm.Service) bool { return s.ID == id })
		f.services[i].Spec = o.Spec
		f.updating = append(f.updating, i)
		f.atOnce = max(f.atOnce, len(f.updating))
	}
	return client.ServiceUpdateResult{}, err
}

func (f *fakeSwarm) TaskList(context.Context, client.TaskListOptions) (client.TaskListResult, error) {
	return client.TaskListResult{Items: slices.Clone(f.tasks)}, nil
}

func (f *fakeSwarm) NetworkList(context.Context, client.NetworkListOptions) (client.NetworkListResult, error) {
	return client.NetworkListResult{Items: f.networks}, nil
}

// updates returns the updated services in order.
func (f *fakeSwarm) updates() (names []string) {
	for _, c := range f.changes {
		if name, ok := strings.CutPrefix(c, "service "); ok {
			names = append(names, strings.TrimSuffix(name, " updated"))
		}
	}
	return names
}

func (f *fakeSwarm) SecretList(context.Context, client.SecretListOptions) (client.SecretListResult, error) {
	return client.SecretListResult{Items: f.secrets}, nil
}
