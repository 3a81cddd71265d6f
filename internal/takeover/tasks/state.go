package tasks

import (
	"context"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/swarm/model/extension"
)

// state is the swarm as its managers describe it.
type state struct {
	api      API // for the steps that are planned from this state
	cluster  swarm.Swarm
	engines  []swarm.Node // Docker Engines without skep
	skep     []swarm.Node
	services []swarm.Service
	tasks    []swarm.Task // those that are to run, or still do
	networks []network.Summary
	drivers  map[string]string // of the secrets that have one, by ID
	waiting  map[string]string // why tasks get no node, by service
}

func read(ctx context.Context, api API) (*state, error) {
	cluster, err := api.SwarmInspect(ctx, client.SwarmInspectOptions{})
	if err != nil {
		return nil, err
	}
	nodes, err := api.NodeList(ctx, client.NodeListOptions{})
	if err != nil {
		return nil, err
	}
	services, err := api.ServiceList(ctx, client.ServiceListOptions{})
	if err != nil {
		return nil, err
	}
	tasks, err := api.TaskList(ctx, client.TaskListOptions{})
	if err != nil {
		return nil, err
	}
	networks, err := api.NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("driver", "overlay")})
	if err != nil {
		return nil, err
	}
	secrets, err := api.SecretList(ctx, client.SecretListOptions{})
	if err != nil {
		return nil, err
	}
	s := &state{api: api, cluster: cluster.Swarm, services: services.Items, networks: networks.Items}
	s.drivers, s.waiting = map[string]string{}, map[string]string{}
	for _, secret := range secrets.Items {
		if driver := secret.Spec.Driver; driver != nil {
			s.drivers[secret.ID] = driver.Name
		}
	}
	for _, n := range nodes.Items {
		if isEngine(n) {
			s.engines = append(s.engines, n)
		} else {
			s.skep = append(s.skep, n)
		}
	}
	for _, t := range tasks.Items {
		if occupies(t) {
			s.tasks = append(s.tasks, t)
		}
		wanted := t.DesiredState == swarm.TaskStateRunning || t.DesiredState == swarm.TaskStateReady
		if t.Status.State == swarm.TaskStatePending && wanted && t.Status.Err != "" {
			s.waiting[t.ServiceID] = t.Status.Err
		}
	}
	return s, nil
}

// isEngine is extension.Stock for the API's type.
func isEngine(n swarm.Node) bool {
	plugins := n.Description.Engine.Plugins
	return len(plugins) > 0 && !extension.CapabilitiesOfAPI(plugins...).Skep
}

// occupies reports whether a task has or gets a container.
func occupies(t swarm.Task) bool {
	switch t.Status.State {
	case swarm.TaskStateComplete, swarm.TaskStateShutdown, swarm.TaskStateFailed, swarm.TaskStateRejected, swarm.TaskStateRemove, swarm.TaskStateOrphaned:
		return false
	}
	return t.NodeID != ""
}

// partner returns skep's node on the machine of an engine, or nil.
func (s *state) partner(engine swarm.Node) *swarm.Node {
	for i, n := range s.skep {
		if n.Description.Hostname == engine.Description.Hostname && n.Status.Addr == engine.Status.Addr {
			return &s.skep[i]
		}
	}
	return nil
}

// on returns the tasks on a node.
func (s *state) on(node string) (all []swarm.Task) {
	for _, t := range s.tasks {
		if t.NodeID == node {
			all = append(all, t)
		}
	}
	return all
}

// onEngines returns the tasks that are still on engines, by service.
func (s *state) onEngines() map[string][]swarm.Task {
	all := map[string][]swarm.Task{}
	for _, e := range s.engines {
		for _, t := range s.on(e.ID) {
			all[t.ServiceID] = append(all[t.ServiceID], t)
		}
	}
	return all
}
