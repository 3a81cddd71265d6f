package tasks

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/lib/words"
)

// Preview says what Move would do.
type Preview struct {
	// Steps are the steps that are left, as text for people.
	Steps string
	// Final is set if engines are still in the swarm, which Move ends for good.
	Final bool
}

// Check returns what Move would do, or a *ProblemsError if the tasks cannot move yet.
func Check(ctx context.Context, api API, o Options) (Preview, error) {
	s, err := read(ctx, api)
	if err != nil {
		return Preview{}, err
	}
	if _, err := next(s, o); err != nil {
		return Preview{}, err
	}
	if len(s.engines) == 0 {
		return Preview{Steps: "No engine is in the swarm any more: no task has to move.\n"}, nil
	}
	return Preview{Steps: describe(s, o), Final: true}, nil
}

// describe returns the steps of next for all states to come.
func describe(s *state, o Options) string {
	var machines, networks, replicated, global, jobs []string
	for _, e := range s.engines {
		machines = append(machines, e.Description.Hostname)
	}
	for _, n := range s.networks {
		if carriedByEngines(n) {
			networks = append(networks, n.Name)
		}
	}
	on, total := s.onEngines(), 0
	for _, service := range inOrder(s.services, o.First) {
		all, mode := on[service.ID], service.Spec.Mode
		total += len(all)
		switch {
		case len(all) == 0:
		case mode.Global != nil:
			global = append(global, service.Spec.Name)
		case mode.ReplicatedJob != nil || mode.GlobalJob != nil:
			jobs = append(jobs, service.Spec.Name)
		default:
			replicated = append(replicated, "\n       "+describeService(service, len(all)))
		}
	}

	var b strings.Builder
	fmt.Fprintf(&b, "The engines have %s. Steps:\n", words.Count(total, "task"))
	number := 0
	add := func(format, separator string, names []string) {
		if len(names) > 0 {
			number++
			fmt.Fprintf(&b, "  %d. "+format+"\n", number, strings.Join(names, separator))
		}
	}
	slices.Sort(machines)
	slices.Sort(networks)
	add("extend these networks to skep's nodes, each with a new subnet that will replace its present one: %s",
		", ", networks)
	add("pause the engines of %s, and let skep's nodes there take tasks", ", ", machines)
	add("replace the tasks of these services in this order, "+words.Count(max(o.AtOnce, 1), "service")+" at a time:%s",
		"", replicated)
	add("wait for the end of these jobs: %s", ", ", jobs)
	add("end the engines' tasks of these global services, which run twice on each machine until then: %s", ", ", global)
	add("let the engines of %s leave the swarm", ", ", machines)
	return b.String() + sideEffects(s)
}

// sideEffects returns what the move does besides replacing tasks, as text.
func sideEffects(s *state) (text string) {
	var repeated, attachable []string
	for _, service := range inOrder(s.services, nil) {
		mode := service.Spec.Mode
		if mode.GlobalJob != nil || (mode.Global != nil && mayFinish(service)) {
			repeated = append(repeated, service.Spec.Name)
		}
	}
	for _, n := range s.networks {
		if n.Attachable && carriedByEngines(n) {
			attachable = append(attachable, n.Name)
		}
	}
	slices.Sort(attachable)
	if len(repeated) > 0 {
		text += "These global jobs and services run again on each machine, even if they have finished; " +
			"remove those that must not: " + strings.Join(repeated, ", ") + "\n"
	}
	if len(attachable) > 0 {
		text += "Containers of docker run in these networks must be created anew before their next start: " +
			strings.Join(attachable, ", ") + "\n"
	}
	return text
}

// mayFinish reports whether a service's tasks are not restarted after a success.
func mayFinish(s swarm.Service) bool {
	policy := s.Spec.TaskTemplate.RestartPolicy
	return policy != nil && policy.Condition != "" && policy.Condition != swarm.RestartPolicyConditionAny
}

// describeService says what the users of a service notice while its tasks are replaced.
func describeService(s swarm.Service, tasks int) string {
	text := s.Spec.Name + ": " + words.Count(tasks, "task")
	parallelism, startsFirst := uint64(1), false
	if u := s.Spec.UpdateConfig; u != nil {
		parallelism, startsFirst = u.Parallelism, u.Order == swarm.UpdateOrderStartFirst
	}
	replicas := uint64(tasks)
	if r := s.Spec.Mode.Replicated; r != nil && r.Replicas != nil {
		replicas = *r.Replicas
	}
	if allAtOnce := parallelism == 0 || parallelism >= replicas; allAtOnce && !startsFirst {
		text += "; it is down until a new task runs"
	}
	if p := s.Spec.TaskTemplate.RestartPolicy; p != nil && p.Condition == swarm.RestartPolicyConditionNone {
		text += "; its work is interrupted, and begins again"
	}
	if len(s.Endpoint.Ports) > 0 {
		text += "; its published ports refuse connections while its last old task stops"
	}
	return text
}
