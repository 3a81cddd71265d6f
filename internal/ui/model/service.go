package model

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
)

const (
	stackLabel   = "com.docker.stack.namespace"
	composeLabel = "com.docker.compose.project"
)

// plainService converts a service.
func plainService(s *swarm.Service, networkNames map[string]string) *Service {
	out := &Service{
		ID: s.ID, Name: s.Spec.Name, Stack: s.Spec.Labels[stackLabel], Labels: s.Spec.Labels,
		Created: s.CreatedAt, Updated: s.UpdatedAt, Mode: modeOf(s.Spec.Mode), Ports: portsOf(s),
	}
	if c := s.Spec.TaskTemplate.ContainerSpec; c != nil {
		out.Image = c.Image
		for _, r := range c.Secrets {
			out.Secrets = append(out.Secrets, r.SecretName)
		}
		for _, r := range c.Configs {
			out.Configs = append(out.Configs, r.ConfigName)
		}
	}
	for _, n := range s.Spec.TaskTemplate.Networks {
		out.Networks = append(out.Networks, cmp.Or(networkNames[n.Target], n.Target))
	}
	if r := s.Spec.Mode.Replicated; r != nil && r.Replicas != nil {
		out.Desired = int(*r.Replicas)
	}
	if u := s.UpdateStatus; u != nil && u.State != "" {
		out.Update = &Update{State: string(u.State), Message: u.Message, Started: timeOf(u.StartedAt), Completed: timeOf(u.CompletedAt)}
	}
	return out
}

func timeOf(t *time.Time) time.Time {
	if t == nil {
		return time.Time{}
	}
	return *t
}

func modeOf(m swarm.ServiceMode) string {
	switch {
	case m.Global != nil:
		return "global"
	case m.ReplicatedJob != nil:
		return "replicated-job"
	case m.GlobalJob != nil:
		return "global-job"
	}
	return "replicated"
}

// portsOf returns the published ports, such as 8080->80/tcp.
func portsOf(s *swarm.Service) []string {
	ports := s.Endpoint.Ports
	if len(ports) == 0 && s.Spec.EndpointSpec != nil {
		ports = s.Spec.EndpointSpec.Ports
	}
	var out []string
	for _, p := range ports {
		text := fmt.Sprintf("%d->%d/%s", p.PublishedPort, p.TargetPort, cmp.Or(p.Protocol, network.TCP))
		if p.PublishedPort == 0 {
			text = fmt.Sprintf("%d/%s", p.TargetPort, cmp.Or(p.Protocol, network.TCP))
		}
		if p.PublishMode == swarm.PortConfigPublishModeHost {
			text += " on its nodes"
		}
		out = append(out, text)
	}
	return out
}

// fullService returns a service with its tasks and what follows from them.
func (c *cluster) fullService(s *serviceState) *Service {
	out := *s.plain
	states := make([]*taskState, 0, len(s.tasks))
	for _, t := range s.tasks {
		states = append(states, t)
	}
	slices.SortFunc(states, func(a, b *taskState) int {
		if a.slot == 0 && b.slot == 0 && a.node != b.node {
			return cmp.Or(compareNames(c.task(a).Name, c.task(b).Name), cmp.Compare(a.node, b.node))
		}
		return cmp.Or(cmp.Compare(a.slot, b.slot), b.plain.Created.Compare(a.plain.Created), cmp.Compare(a.plain.ID, b.plain.ID))
	})
	out.Tasks = make([]*Task, len(states))
	for i, t := range states {
		out.Tasks[i] = c.task(t)
	}
	out.count()
	out.Problem, s.until = problemOf(&out, states, time.Now())
	if out.Update != nil {
		update := *out.Update
		update.count(&out, states)
		out.Update = &update
	}
	return &out
}

// count sets the numbers of tasks. Those of a service with replicas are in its spec.
func (s *Service) count() {
	active := 0
	for _, t := range s.Tasks {
		if t.Active() {
			active++
		}
		if t.Wanted() && t.Running() {
			s.Running++
		}
		if t.Wanted() && t.State == string(swarm.TaskStateComplete) {
			s.Completed++
		}
	}
	if s.Mode != "replicated" {
		s.Desired = active
	}
}

// place is where one task of a service runs at a time: a slot, or a node for global services.
type place struct {
	slot int
	node string
}

func (t *taskState) place() place {
	if t.slot > 0 {
		return place{slot: t.slot}
	}
	return place{node: t.node}
}

// settleTime is how long a task must run after a failure before all is well. Otherwise a service whose
// tasks fail again and again would have a problem only half of the time.
const settleTime = 10 * time.Second

// problemOf returns the most frequent reason why tasks of a service do not run. Tasks must be in the
// order of their places, the newest first. If the answer changes with time alone, until is when.
func problemOf(s *Service, tasks []*taskState, now time.Time) (problem string, until time.Time) {
	reasons := map[string]int{}
	for i := 0; i < len(tasks); {
		end := i + 1
		for end < len(tasks) && tasks[end].place() == tasks[i].place() {
			end++
		}
		t := &tasks[i].plain
		why := reasonAt(s, tasks[i:end])
		if why == "" && t.Active() && end > i+1 && tasks[i+1].plain.Failed() && now.Sub(t.Since).Abs() < settleTime {
			why = tasks[i+1].plain.reason()
			if settled := t.Since.Add(settleTime); until.IsZero() || settled.Before(until) {
				until = settled
			}
		}
		if why != "" {
			reasons[why]++
		}
		i = end
	}
	for why, n := range reasons {
		if problem == "" || n > reasons[problem] || n == reasons[problem] && why < problem {
			problem = why
		}
	}
	return problem, until
}

// reason returns why the task has failed.
func (t *Task) reason() string { return cmp.Or(t.Error, t.Message, t.State) }

// reasonAt returns why no task runs at a place, or "" if one does or none shall. It is what the newest
// task says, or why the one before it has failed.
func reasonAt(s *Service, tasks []*taskState) string {
	for i, state := range tasks {
		t := &state.plain
		switch {
		case t.Active() && !t.Running():
			if t.Error != "" {
				return t.Error
			}
		case t.Failed():
			if i == 0 && s.Mode == "replicated" && s.Running >= s.Desired {
				return "" // the service has been scaled down since
			}
			return t.reason()
		default:
			return ""
		}
	}
	return ""
}

// count sets how far an update is. All tasks that were created since it started have the new spec.
func (u *Update) count(s *Service, tasks []*taskState) {
	u.All = s.Desired
	switch swarm.UpdateState(u.State) {
	case swarm.UpdateStateCompleted, swarm.UpdateStateRollbackCompleted:
		u.Done = u.All
		return
	}
	for _, t := range tasks {
		if t.plain.Wanted() && t.plain.Running() && !t.plain.Created.Before(u.Started) {
			u.Done++
		}
	}
	u.Done = min(u.Done, u.All)
}
