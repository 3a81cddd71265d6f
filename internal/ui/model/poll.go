package model

import (
	"context"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

// Kinds of a swarm's lists. Those that have Docker events are named after the event type.
const (
	nodeKind         = "node"
	serviceKind      = "service"
	taskKind         = "task"
	secretKind       = "secret"
	configKind       = "config"
	changingServices = "changing services"
)

// poller polls the swarm of a Docker Engine manager, which lacks /skep/watch. Tasks have no events, and
// listing all of them is expensive. So it polls the task counts of services, and lists the tasks only of
// services that are changing. It lists all tasks less often.
type poller struct {
	*session
	counts   map[string]swarm.ServiceStatus // task counts at the last poll, by service ID
	changing map[string]bool                // IDs of the services for the next readChanging
}

// pollSwarm polls the swarm until ctx is done.
func (s *session) pollSwarm(ctx context.Context) error {
	p := &poller{session: s, counts: map[string]swarm.ServiceStatus{}, changing: map[string]bool{}}
	lists := s.withLatency(
		&list{kind: nodeKind, read: p.readNodes, costFactor: 40, idleInterval: refreshInterval},
		&list{kind: serviceKind, read: p.readServices, costFactor: 40, noEvents: true},
		&list{read: p.readTasks, costFactor: 80, noEvents: true},
		&list{kind: secretKind, read: p.readSecrets, costFactor: 40, idleInterval: refreshInterval},
		&list{kind: configKind, read: p.readConfigs, costFactor: 40, idleInterval: refreshInterval},
		&list{kind: changingServices, read: p.readChanging, costFactor: 80, idleInterval: refreshInterval},
	)
	for _, l := range lists {
		if err := l.update(ctx); err != nil {
			return err
		}
	}
	s.markLoaded()
	return pollLists(ctx, s.swarm, lists...)
}

func convertAll[T, U any](all []T, convert func(*T) U) []U {
	out := make([]U, len(all))
	for i := range all {
		out[i] = convert(&all[i])
	}
	return out
}

func (p *poller) readNodes(ctx context.Context) error {
	answer, err := p.api.NodeList(ctx, client.NodeListOptions{})
	if err == nil {
		p.update(func(c *cluster) { c.setNodes(convertAll(answer.Items, convertNode)) })
	}
	return err
}

// readServices reads all services. It marks a service as changing if its counts have changed, if it has not
// converged, or if it is being updated.
func (p *poller) readServices(ctx context.Context) error {
	answer, err := p.api.ServiceList(ctx, client.ServiceListOptions{Status: true})
	if err != nil {
		return err
	}
	for _, s := range answer.Items {
		now := s.ServiceStatus
		if now == nil {
			continue
		}
		updating := s.UpdateStatus != nil && s.UpdateStatus.State == swarm.UpdateStateUpdating
		if *now != p.counts[s.ID] || now.RunningTasks != now.DesiredTasks || updating {
			p.changing[s.ID] = true
		}
		p.counts[s.ID] = *now
	}
	if len(p.changing) > 0 {
		p.swarm.mark(changingServices)
	}
	p.update(func(c *cluster) { c.setServices(answer.Items) })
	return nil
}

// readChanging reads the tasks of the services that are marked as changing.
func (p *poller) readChanging(ctx context.Context) error {
	if len(p.changing) == 0 {
		return nil
	}
	ids := slices.Collect(maps.Keys(p.changing))
	clear(p.changing)
	answer, err := p.api.Tasks(ctx, make(client.Filters).Add("service", ids...))
	if err == nil {
		p.update(func(c *cluster) { c.setTasks(convertAll(answer, newTaskState), ids...) })
	}
	return err
}

func (p *poller) readTasks(ctx context.Context) error {
	answer, err := p.api.Tasks(ctx, nil)
	if err == nil {
		clear(p.changing)
		p.update(func(c *cluster) { c.setTasks(convertAll(answer, newTaskState)) })
	}
	return err
}

func (p *poller) readSecrets(ctx context.Context) error {
	answer, err := p.api.SecretList(ctx, client.SecretListOptions{})
	if err == nil {
		p.update(func(c *cluster) { c.secrets = byID(answer.Items, convertSecret) })
	}
	return err
}

func (p *poller) readConfigs(ctx context.Context) error {
	answer, err := p.api.ConfigList(ctx, client.ConfigListOptions{})
	if err == nil {
		p.update(func(c *cluster) { c.configs = byID(answer.Items, convertConfig) })
	}
	return err
}

func byID[T any](all []T, convert func(*T) *Secret) map[string]*Secret {
	out := make(map[string]*Secret, len(all))
	for i := range all {
		s := convert(&all[i])
		out[s.ID] = s
	}
	return out
}
