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

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/extension"
)

// plan is what has to be done in a state of the swarm.
type plan struct {
	steps    []step
	waitsFor string // if there are no steps
	done     bool
}

// step is a request to the managers.
type step struct {
	what string
	do   func(context.Context, API) error
}

// next returns the plan for a state. It is PURE.
func next(s *state, o Options) (plan, error) {
	moving := s.cluster.Spec.Labels[swarmv1.LabelTakeover] == extension.TakeoverTasks
	if len(s.engines) == 0 {
		return finish(s, moving), nil
	}
	if !moving {
		if all := problems(s); len(all) > 0 {
			return plan{}, &ProblemsError{all}
		}
		return plan{steps: []step{setTakeover(s.cluster, extension.TakeoverTasks)}}, nil
	}
	for _, n := range s.networks {
		if carriedByEngines(n) {
			return plan{waitsFor: "waiting until the managers have extended network " + n.Name + " to skep's nodes"}, nil
		}
	}
	if steps := openNodes(s); len(steps) > 0 {
		return plan{steps: steps}, nil
	}
	if p, err := updateServices(s, o); err != nil || len(p.steps) > 0 || p.waitsFor != "" {
		return p, err
	}
	return removeEngines(s), nil
}

// finish removes the labels of the takeover.
func finish(s *state, moving bool) plan {
	var steps []step
	for _, n := range s.skep {
		if _, ok := n.Spec.Labels[swarmv1.LabelEngineLeaves]; ok {
			steps = append(steps, updateNode(n, "skep runs the tasks of "+n.Description.Hostname, func(spec *swarm.NodeSpec) {
				delete(spec.Labels, swarmv1.LabelEngineLeaves)
			}))
		}
	}
	if moving {
		steps = append(steps, setTakeover(s.cluster, ""))
	}
	return plan{steps: steps, done: len(steps) == 0}
}

// setTakeover sets the cluster's label LabelTakeover, or removes it if the value is "".
func setTakeover(c swarm.Swarm, value string) step {
	spec := c.Spec
	spec.Labels = maps.Clone(spec.Labels)
	what := "all tasks have moved"
	if delete(spec.Labels, swarmv1.LabelTakeover); value != "" {
		what = "tasks may move from engines to skep"
		if spec.Labels == nil {
			spec.Labels = map[string]string{}
		}
		spec.Labels[swarmv1.LabelTakeover] = value
	}
	return step{what, func(ctx context.Context, api API) error {
		_, err := api.SwarmUpdate(ctx, client.SwarmUpdateOptions{Version: c.Version, Spec: spec})
		return err
	}}
}

// openNodes gives skep's nodes the labels and the availability of the engines that still take tasks,
// and closes those engines.
func openNodes(s *state) (steps []step) {
	for _, e := range s.engines {
		if e.Spec.Availability != swarm.NodeAvailabilityActive {
			continue
		}
		if n := s.partner(e); n != nil {
			steps = append(steps, updateNode(*n, "skep's node on "+n.Description.Hostname+" takes tasks", func(spec *swarm.NodeSpec) {
				spec.Labels, spec.Availability = mergedLabels(*n, e), swarm.NodeAvailabilityActive
			}))
		}
		steps = append(steps, updateNode(e, "the engine of "+e.Description.Hostname+" takes no new tasks", func(spec *swarm.NodeSpec) {
			spec.Availability = swarm.NodeAvailabilityPause
		}))
	}
	return steps
}

// mergedLabels returns the labels of skep's node, and those of the engine that it lacks.
func mergedLabels(n, engine swarm.Node) map[string]string {
	all := maps.Clone(engine.Spec.Labels)
	if all == nil {
		all = map[string]string{}
	}
	delete(all, swarmv1.LabelTakeover)
	maps.Copy(all, n.Spec.Labels)
	return all
}

func updateNode(n swarm.Node, what string, change func(*swarm.NodeSpec)) step {
	spec := n.Spec
	spec.Labels = maps.Clone(spec.Labels)
	change(&spec)
	return step{what, func(ctx context.Context, api API) error {
		_, err := api.NodeUpdate(ctx, n.ID, client.NodeUpdateOptions{Version: n.Version, Spec: spec})
		return err
	}}
}

// updateServices replaces the tasks of services that are on engines. Tasks of global services end there
// only when the engine is drained.
func updateServices(s *state, o Options) (plan, error) {
	on, updating := s.onEngines(), 0
	var open []swarm.Service
	var p plan
	for _, service := range inOrder(s.services, o.First) {
		all := on[service.ID]
		switch {
		case len(all) == 0 || service.Spec.Mode.Global != nil:
		case service.Spec.Mode.ReplicatedJob != nil || service.Spec.Mode.GlobalJob != nil:
			p.waitsFor = fmt.Sprintf("waiting for the end of job %s on engines", service.Spec.Name)
		case hasStopped(service):
			return plan{}, fmt.Errorf("the update of service %s has stopped: %s; correct the service, and continue the move", service.Spec.Name, service.UpdateStatus.Message)
		case isOutdated(service, all):
			updating++
			p.waitsFor = fmt.Sprintf("service %s has %d tasks on engines", service.Spec.Name, len(all))
			if why := s.waiting[service.ID]; why != "" {
				p.waitsFor = fmt.Sprintf("service %s waits: %s", service.Spec.Name, why)
			}
		default:
			open = append(open, service)
		}
	}
	for _, service := range open[:max(0, min(len(open), max(o.AtOnce, 1)-updating))] {
		p.steps = append(p.steps, replaceTasks(service))
	}
	return p, nil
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
		return t.DesiredState == swarm.TaskStateRunning && t.Spec.ForceUpdate >= s.Spec.TaskTemplate.ForceUpdate
	})
}

// replaceTasks does the same as "docker service update --force".
func replaceTasks(s swarm.Service) step {
	spec := s.Spec
	spec.TaskTemplate.ForceUpdate++
	return step{"service " + s.Spec.Name + " moves", func(ctx context.Context, api API) error {
		_, err := api.ServiceUpdate(ctx, s.ID, client.ServiceUpdateOptions{Version: s.Version, Spec: spec, RegistryAuthFrom: swarm.RegistryAuthFromSpec})
		return err
	}}
}

// removeEngines drains one engine after the other. When no task is left on any, they leave the swarm.
func removeEngines(s *state) plan {
	for _, e := range s.engines {
		if e.Spec.Availability != swarm.NodeAvailabilityDrain {
			return plan{steps: []step{updateNode(e, "the engine of "+e.Description.Hostname+" is drained", func(spec *swarm.NodeSpec) {
				spec.Availability = swarm.NodeAvailabilityDrain
			})}}
		}
		if left := s.on(e.ID); len(left) > 0 && e.Status.State != swarm.NodeStateDown {
			return plan{waitsFor: fmt.Sprintf("%d tasks are ending on the engine of %s", len(left), e.Description.Hostname)}
		}
	}
	p := plan{waitsFor: "waiting until the engines have left the swarm"}
	for _, e := range s.engines {
		n := s.partner(e)
		switch {
		case e.Status.State == swarm.NodeStateDown:
			p.steps = append(p.steps, step{"the engine of " + e.Description.Hostname + " has left the swarm", func(ctx context.Context, api API) error {
				_, err := api.NodeRemove(ctx, e.ID, client.NodeRemoveOptions{})
				return err
			}})
		case n != nil && n.Spec.Labels[swarmv1.LabelEngineLeaves] != e.ID:
			p.steps = append(p.steps, updateNode(*n, "the engine of "+e.Description.Hostname+" leaves the swarm", func(spec *swarm.NodeSpec) {
				if spec.Labels == nil {
					spec.Labels = map[string]string{}
				}
				spec.Labels[swarmv1.LabelEngineLeaves] = e.ID
			}))
		}
	}
	return p
}
