package services

import (
	"context"
	"errors"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/bench/labswarm"
)

// testSwarm is a swarm of all machines, managed by skep or by the engines' swarm mode.
type testSwarm struct {
	nodes     []*labswarm.Node
	machineOf map[string]string // by node ID
}

func (t *turn) startSwarm(ctx context.Context) (*testSwarm, error) {
	if err := t.swarm.Form(ctx, t.system == docker); err != nil {
		return nil, err
	}
	s := &testSwarm{nodes: t.swarm.Nodes, machineOf: map[string]string{}}
	list, err := t.swarm.Manager().NodeList(ctx, client.NodeListOptions{})
	for _, n := range list.Items {
		s.machineOf[n.ID] = n.Description.Hostname
	}
	return s, err
}

// swarmSpec returns the spec of the service. Its tasks restart without a delay.
func swarmSpec(want service) swarm.ServiceSpec {
	spec := swarm.ServiceSpec{
		Annotations: swarm.Annotations{Name: serviceName},
		TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: want.image, Command: []string{labswarm.Program}, Args: []string{"serve"}},
			RestartPolicy: &swarm.RestartPolicy{Delay: new(time.Duration(0))},
		},
		Mode:         swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: new(uint64(want.replicas))}},
		UpdateConfig: &swarm.UpdateConfig{Parallelism: updateParallelism},
	}
	if want.published {
		spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: networkName}}
		spec.EndpointSpec = &swarm.EndpointSpec{
			Ports: []swarm.PortConfig{{Protocol: network.TCP, TargetPort: targetPort, PublishedPort: publishedPort}},
		}
	}
	return spec
}

func (s *testSwarm) create(ctx context.Context, want service) error {
	api := s.nodes[0].API
	if want.published {
		if _, err := api.NetworkCreate(ctx, networkName, client.NetworkCreateOptions{Driver: "overlay"}); err != nil {
			return err
		}
	}
	_, err := api.ServiceCreate(ctx, client.ServiceCreateOptions{Spec: swarmSpec(want)})
	return err
}

func (s *testSwarm) change(ctx context.Context, manager int, want service) error {
	api := s.nodes[manager].API
	is, err := api.ServiceInspect(ctx, serviceName, client.ServiceInspectOptions{})
	if err != nil {
		return err
	}
	spec := is.Service.Spec
	spec.Mode.Replicated.Replicas, spec.TaskTemplate.ContainerSpec.Image = new(uint64(want.replicas)), want.image
	_, err = api.ServiceUpdate(ctx, is.Service.ID, client.ServiceUpdateOptions{Version: is.Service.Version, Spec: spec})
	return err
}

func (s *testSwarm) remove(ctx context.Context) error {
	_, err := s.nodes[0].API.ServiceRemove(ctx, serviceName, client.ServiceRemoveOptions{})
	return err
}

func (s *testSwarm) countRunning(ctx context.Context) (int, error) {
	list, err := s.nodes[0].API.ServiceList(ctx, client.ServiceListOptions{Status: true})
	if err != nil || len(list.Items) == 0 || list.Items[0].ServiceStatus == nil {
		return 0, err
	}
	return int(list.Items[0].ServiceStatus.RunningTasks), nil
}

func (s *testSwarm) listRunning(ctx context.Context, manager int) ([]task, error) {
	filters := client.Filters{}.Add("service", serviceName).Add("desired-state", "running")
	list, err := s.nodes[manager].API.TaskList(ctx, client.TaskListOptions{Filters: filters})
	var running []task
	for _, t := range list.Items {
		if t.Status.State == swarm.TaskStateRunning {
			running = append(running, task{machine: s.machineOf[t.NodeID], image: t.Spec.ContainerSpec.Image})
		}
	}
	return running, err
}

func (s *testSwarm) leader(ctx context.Context) (string, error) {
	list, err := s.nodes[0].API.NodeList(ctx, client.NodeListOptions{})
	if err != nil {
		return "", err
	}
	for _, n := range list.Items {
		if n.ManagerStatus != nil && n.ManagerStatus.Leader {
			return s.machineOf[n.ID], nil
		}
	}
	return "", errors.New("there is no leader")
}
