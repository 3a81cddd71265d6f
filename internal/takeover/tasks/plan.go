package tasks

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/takeover/loop"
)

// next returns the steps for a state, and none if all tasks have moved. It makes no requests.
func next(s *state, o Options) ([]loop.Step, error) {
	moving := s.cluster.Spec.Labels[skeplabel.Takeover] == skeplabel.TakeoverTasks
	if len(s.engines) == 0 {
		return finish(s, moving), nil
	}
	if !moving {
		if all := problems(s); len(all) > 0 {
			return nil, &ProblemsError{all}
		}
		return []loop.Step{s.setTakeover(skeplabel.TakeoverTasks, "tasks may move from engines to skep")}, nil
	}
	for _, n := range s.networks {
		if carriedByEngines(n) {
			return loop.Wait("waiting until the managers have extended network %s to skep's nodes", n.Name), nil
		}
	}
	if steps := openNodes(s); len(steps) > 0 {
		return steps, nil
	}
	steps, err := updateServices(s, o)
	if err != nil || len(steps) > 0 {
		return steps, err
	}
	return removeEngines(s), nil
}

// finish removes the labels of the takeover.
func finish(s *state, moving bool) (steps []loop.Step) {
	for _, n := range s.skep {
		if _, ok := n.Spec.Labels[skeplabel.EngineLeaves]; ok {
			steps = append(steps, s.setEngineLeaves(n, "", "skep runs the tasks of "+n.Description.Hostname))
		}
	}
	if moving {
		steps = append(steps, s.setTakeover("", "all tasks have moved"))
	}
	return steps
}

// setTakeover sets the cluster's label skep.takeover, or removes it if the value is "".
func (s *state) setTakeover(value, result string) loop.Step {
	spec := s.cluster.Spec
	spec.Labels = loop.WithLabel(spec.Labels, skeplabel.Takeover, value)
	return loop.Step{After: result, Do: func(ctx context.Context) error {
		_, err := s.api.SwarmUpdate(ctx, client.SwarmUpdateOptions{Version: s.cluster.Version, Spec: spec})
		return err
	}}
}

// openNodes gives skep's nodes the labels and the availability of the engines that still take tasks,
// and closes those engines.
func openNodes(s *state) (steps []loop.Step) {
	for _, e := range s.engines {
		if e.Spec.Availability != swarm.NodeAvailabilityActive {
			continue
		}
		if n := s.partner(e); n != nil {
			spec := n.Spec
			spec.Labels, spec.Availability = mergedLabels(*n, e), swarm.NodeAvailabilityActive
			steps = append(steps, s.updateNode(*n, spec, "skep's node on "+n.Description.Hostname+" takes tasks"))
		}
		e.Spec.Availability = swarm.NodeAvailabilityPause
		steps = append(steps, s.updateNode(e, e.Spec, engineName(e)+" takes no new tasks"))
	}
	return steps
}

func engineName(e swarm.Node) string { return "the engine of " + e.Description.Hostname }

// mergedLabels returns the labels of skep's node, and those of the engine that it lacks.
func mergedLabels(n, engine swarm.Node) map[string]string {
	all := loop.WithLabel(engine.Spec.Labels, skeplabel.Takeover, "")
	maps.Copy(all, n.Spec.Labels)
	return all
}

func (s *state) updateNode(n swarm.Node, spec swarm.NodeSpec, result string) loop.Step {
	return loop.Step{After: result, Do: func(ctx context.Context) error {
		_, err := s.api.NodeUpdate(ctx, n.ID, client.NodeUpdateOptions{Version: n.Version, Spec: spec})
		return err
	}}
}

// setEngineLeaves sets the label LabelEngineLeaves of skep's node, or removes it if engineID is "".
func (s *state) setEngineLeaves(n swarm.Node, engineID, result string) loop.Step {
	n.Spec.Labels = loop.WithLabel(n.Spec.Labels, skeplabel.EngineLeaves, engineID)
	return s.updateNode(n, n.Spec, result)
}

// updateServices replaces the tasks of services that are on engines. Tasks of global services end there
// only when the engine is drained.
func updateServices(s *state, o Options) ([]loop.Step, error) {
	on, updating := s.onEngines(), 0
	var open []swarm.Service
	var steps, wait []loop.Step
	for _, service := range inOrder(s.services, o.First) {
		all := on[service.ID]
		switch {
		case len(all) == 0 || service.Spec.Mode.Global != nil:
		case service.Spec.Mode.ReplicatedJob != nil || service.Spec.Mode.GlobalJob != nil:
			wait = loop.Wait("waiting for the end of job %s on engines", service.Spec.Name)
		case hasStopped(service):
			return nil, fmt.Errorf("the update of service %s has stopped: %s; "+
				"correct the service, and continue the move", service.Spec.Name, service.UpdateStatus.Message)
		case isOutdated(service, all):
			updating++
			wait = loop.Wait("service %s has %s on engines", service.Spec.Name, words.Count(len(all), "task"))
			if why := s.waiting[service.ID]; why != "" {
				wait = loop.Wait("service %s waits: %s", service.Spec.Name, why)
			}
		default:
			open = append(open, service)
		}
	}
	room := max(o.AtOnce, 1) - updating
	if room <= 0 || len(open) == 0 {
		if i := slices.IndexFunc(s.engines, s.blocksUpdates); i >= 0 {
			return loop.Wait("waiting: %s", engineDown(s.engines[i])), nil
		}
		return wait, nil
	}
	for _, service := range open[:min(len(open), room)] {
		steps = append(steps, s.replaceTasks(service))
	}
	return steps, nil
}

// inOrder returns the named services first, then those with published ports, as they usually need the
// others.
func inOrder(services []swarm.Service, first []string) []swarm.Service {
	rank := func(s swarm.Service) int {
		if i := slices.Index(first, s.Spec.Name); i >= 0 {
			return i - len(first)
		}
		if len(s.Endpoint.Ports) > 0 {
			return 0
		}
		return 1
	}
	return slices.SortedFunc(slices.Values(services), func(a, b swarm.Service) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), strings.Compare(a.Spec.Name, b.Spec.Name))
	})
}

// hasStopped reports whether an update waits for the user.
func hasStopped(s swarm.Service) bool {
	return s.UpdateStatus != nil && (s.UpdateStatus.State == swarm.UpdateStatePaused || s.UpdateStatus.State == swarm.UpdateStateRollbackPaused)
}

// isOutdated reports whether an update of the service has yet to replace the tasks.
func isOutdated(s swarm.Service, all []swarm.Task) bool {
	return !slices.ContainsFunc(all, func(t swarm.Task) bool {
		isWanted := t.DesiredState == swarm.TaskStateRunning || t.DesiredState == swarm.TaskStateReady
		return isWanted && t.Spec.ForceUpdate >= s.Spec.TaskTemplate.ForceUpdate
	})
}

// replaceTasks does the same as "docker service update --force".
func (s *state) replaceTasks(service swarm.Service) loop.Step {
	o := client.ServiceUpdateOptions{Version: service.Version, Spec: service.Spec}
	o.RegistryAuthFrom = swarm.RegistryAuthFromSpec
	o.Spec.TaskTemplate.ForceUpdate++
	return loop.Step{After: "service " + service.Spec.Name + " moves", Do: func(ctx context.Context) error {
		_, err := s.api.ServiceUpdate(ctx, service.ID, o)
		return err
	}}
}

// removeEngines drains one engine after the other. When no task is left on any, they leave the swarm.
func removeEngines(s *state) (steps []loop.Step) {
	for _, e := range s.engines {
		if e.Spec.Availability != swarm.NodeAvailabilityDrain {
			e.Spec.Availability = swarm.NodeAvailabilityDrain
			return []loop.Step{s.updateNode(e, e.Spec, engineName(e)+" is drained")}
		}
		if left := s.on(e.ID); len(left) > 0 && e.Status.State != swarm.NodeStateDown {
			return loop.Wait("waiting for the end of %s on %s", words.Count(len(left), "task"), engineName(e))
		}
	}
	for _, e := range s.engines {
		n := s.partner(e)
		switch {
		case e.Status.State == swarm.NodeStateDown:
			remove := func(ctx context.Context) error {
				_, err := s.api.NodeRemove(ctx, e.ID, client.NodeRemoveOptions{})
				return err
			}
			steps = append(steps, loop.Step{After: engineName(e) + " has left the swarm", Do: remove})
		case n != nil && n.Spec.Labels[skeplabel.EngineLeaves] != e.ID:
			steps = append(steps, s.setEngineLeaves(*n, e.ID, engineName(e)+" leaves the swarm"))
		}
	}
	if len(steps) == 0 {
		return loop.Wait("waiting until the engines have left the swarm")
	}
	return steps
}
