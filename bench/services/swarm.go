package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lab"
)

// testSwarm is a swarm of all machines, managed by skep or by the engines' swarm mode.
type testSwarm struct {
	nodes     []node
	machineOf map[string]string // by node ID
}

type node struct {
	lab.Machine
	api *client.Client
}

// startSwarm creates a swarm. Its clients are closed with the turn.
func (t *turn) startSwarm(ctx context.Context) (*testSwarm, error) {
	s := &testSwarm{machineOf: map[string]string{}}
	for _, m := range t.machines {
		host := m.Host()
		if t.system == skep {
			host = "unix://" + filepath.Join(t.dir, m.Name+".sock")
			if err := t.startDaemon(m, t.exe, "daemon", "-H", host, "--state-dir", t.stateDir(m)); err != nil {
				return nil, err
			}
		}
		api, err := client.New(client.WithHost(host))
		if err != nil {
			return nil, err
		}
		t.clients = append(t.clients, api)
		s.nodes = append(s.nodes, node{m, api})
		if err := until(ctx, func(ctx context.Context) (bool, error) {
			_, err := api.Ping(ctx, client.PingOptions{})
			return err == nil, err
		}); err != nil {
			return nil, fmt.Errorf("wait for %s: %w", m.Name, err)
		}
	}
	return s, s.join(ctx)
}

func (s *testSwarm) join(ctx context.Context) error {
	first := s.nodes[0]
	options := client.SwarmInitOptions{ListenAddr: "0.0.0.0:2377", AdvertiseAddr: first.Addr.String()}
	if _, err := first.api.SwarmInit(ctx, options); err != nil {
		return err
	}
	is, err := first.api.SwarmInspect(ctx, client.SwarmInspectOptions{})
	if err != nil {
		return err
	}
	for i, n := range s.nodes[1:] {
		token := is.Swarm.JoinTokens.Worker
		if i+1 < managers {
			token = is.Swarm.JoinTokens.Manager
		}
		if _, err := n.api.SwarmJoin(ctx, client.SwarmJoinOptions{
			ListenAddr: "0.0.0.0:2377", AdvertiseAddr: n.Addr.String(),
			RemoteAddrs: []string{first.Addr.String() + ":2377"}, JoinToken: token,
		}); err != nil {
			return fmt.Errorf("%s joins: %w", n.Name, err)
		}
	}
	return until(ctx, func(ctx context.Context) (bool, error) {
		list, err := first.api.NodeList(ctx, client.NodeListOptions{})
		if err != nil {
			return false, err
		}
		ready := 0
		for _, m := range list.Items {
			if m.Status.State == swarm.NodeStateReady {
				ready++
			}
			s.machineOf[m.ID] = m.Description.Hostname
		}
		return ready == len(s.nodes), nil
	})
}

// swarmSpec returns the spec of the service. Its tasks restart without a delay.
func swarmSpec(want service) swarm.ServiceSpec {
	spec := swarm.ServiceSpec{
		Annotations: swarm.Annotations{Name: serviceName},
		TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: want.image, Command: []string{program}, Args: []string{"serve"}},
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
	api := s.nodes[0].api
	if want.published {
		if _, err := api.NetworkCreate(ctx, networkName, client.NetworkCreateOptions{Driver: "overlay"}); err != nil {
			return err
		}
	}
	_, err := api.ServiceCreate(ctx, client.ServiceCreateOptions{Spec: swarmSpec(want)})
	return err
}

func (s *testSwarm) change(ctx context.Context, manager int, want service) error {
	api := s.nodes[manager].api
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
	_, err := s.nodes[0].api.ServiceRemove(ctx, serviceName, client.ServiceRemoveOptions{})
	return err
}

func (s *testSwarm) countRunning(ctx context.Context) (int, error) {
	list, err := s.nodes[0].api.ServiceList(ctx, client.ServiceListOptions{Status: true})
	if err != nil || len(list.Items) == 0 || list.Items[0].ServiceStatus == nil {
		return 0, err
	}
	return int(list.Items[0].ServiceStatus.RunningTasks), nil
}

func (s *testSwarm) listRunning(ctx context.Context, manager int) ([]task, error) {
	filters := client.Filters{}.Add("service", serviceName).Add("desired-state", "running")
	list, err := s.nodes[manager].api.TaskList(ctx, client.TaskListOptions{Filters: filters})
	var running []task
	for _, t := range list.Items {
		if t.Status.State == swarm.TaskStateRunning {
			running = append(running, task{machine: s.machineOf[t.NodeID], image: t.Spec.ContainerSpec.Image})
		}
	}
	return running, err
}

func (s *testSwarm) leader(ctx context.Context) (string, error) {
	list, err := s.nodes[0].api.NodeList(ctx, client.NodeListOptions{})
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
