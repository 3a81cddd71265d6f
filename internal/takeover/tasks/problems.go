package tasks

import (
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// ProblemsError lists the reasons why tasks cannot move yet, as sentences.
type ProblemsError struct{ Problems []string }

func (e *ProblemsError) Error() string {
	return "the tasks cannot move from engines to skep yet:\n" + strings.Join(e.Problems, "\n")
}

// problems returns what would stop the move halfway.
func problems(s *state) (all []string) {
	say := func(format string, args ...any) { all = append(all, fmt.Sprintf(format, args...)) }
	if s.cluster.Spec.Labels[skeplabel.Takeover] == skeplabel.TakeoverOpen {
		say("engines may still manage the swarm: complete the takeover of its managers first")
	}
	withEngine := map[string]bool{}
	for _, e := range s.engines {
		n := s.partner(e)
		if e.ManagerStatus != nil {
			say("the engine of %s manages the swarm: demote node %s first", e.Description.Hostname, e.ID)
		}
		switch {
		case n == nil && e.Status.State == swarm.NodeStateDown:
			say("the engine of %s is down: start it, or remove node %s", e.Description.Hostname, e.ID)
			continue
		case n == nil:
			say("%s has no node of skep with its host name and the address %s: start skep daemon there, and run "+
				"docker -H unix:///run/skep.sock swarm join --availability drain --token TOKEN HOST:2377",
				e.Description.Hostname, e.Status.Addr)
			continue
		case s.blocksUpdates(e):
			say("%s", engineDown(e))
		case e.Spec.Availability == swarm.NodeAvailabilityPause && n.Spec.Availability != swarm.NodeAvailabilityActive:
			say("the engine of %s is paused, so skep's node there would take none of its tasks: "+
				"make node %s active, or drain it", e.Description.Hostname, e.ID)
		}
		withEngine[n.ID] = true
	}
	for _, n := range s.skep {
		if !withEngine[n.ID] && n.Spec.Availability == swarm.NodeAvailabilityActive {
			say("the engine of %s is not in the swarm, so tasks there would not reach those on engines: drain node %s until all tasks have moved", n.Description.Hostname, n.ID)
		}
	}
	for _, n := range s.networks {
		if carriedByEngines(n) && n.EnableIPv6 {
			say("network %s has IPv6 addresses, which skep cannot extend: create it anew without --ipv6", n.Name)
		}
	}
	return append(all, immovable(s)...)
}

// blocksUpdates reports whether an engine is down with tasks that the move waits for: it cannot report their end.
func (s *state) blocksUpdates(engine swarm.Node) bool {
	if engine.Status.State != swarm.NodeStateDown {
		return false
	}
	tasks := s.on(engine.ID)
	return slices.ContainsFunc(s.services, func(service swarm.Service) bool {
		ofService := func(t swarm.Task) bool { return t.ServiceID == service.ID }
		return service.Spec.Mode.Global == nil && slices.ContainsFunc(tasks, ofService)
	})
}

// engineDown returns the remedies for an engine that blocks updates.
func engineDown(e swarm.Node) string {
	return fmt.Sprintf("%s is down, and its tasks may still run: start it, or run skep takeover there if it has lost "+
		"the managers; or give it up with docker swarm leave at its own socket and docker node rm %s",
		engineName(e), e.ID)
}

// carriedByEngines reports whether tasks on skep's nodes cannot be in an overlay network.
func carriedByEngines(n network.Summary) bool {
	carrier := n.Options[extension.OptionCarrier]
	return !n.Ingress && carrier != extension.CarrierSkep && carrier != extension.CarrierBoth
}

// immovable returns the problems of services with tasks on engines.
func immovable(s *state) (all []string) {
	on := s.onEngines()
	for _, service := range s.services {
		placement := service.Spec.TaskTemplate.Placement
		if len(on[service.ID]) > 0 && hasStopped(service) {
			all = append(all, fmt.Sprintf("the last update of service %s has stopped: complete it, or roll it back", service.Spec.Name))
		}
		if len(on[service.ID]) > 0 {
			all = append(all, secretProblems(s, service)...)
			all = append(all, networkProblems(service, on[service.ID])...)
		}
		if placement == nil {
			continue
		}
		if i := slices.IndexFunc(placement.Constraints, s.namesEngineByID); i >= 0 {
			all = append(all, fmt.Sprintf("the constraint %s of service %s has the ID of an engine, and skep's node has "+
				"another one: use node.hostname", placement.Constraints[i], service.Spec.Name))
			continue
		}
		if len(on[service.ID]) == 0 {
			continue
		}
		set, err := constraint.Parse(placement.Constraints)
		fits := func(e swarm.Node) bool { n := s.partner(e); return n != nil && set.Match(nodeOf(*n, e)) }
		if err == nil && !slices.ContainsFunc(s.engines, fits) {
			all = append(all, fmt.Sprintf("no node of skep meets the constraints of service %s (%s): change them", service.Spec.Name, strings.Join(placement.Constraints, ", ")))
		}
	}
	return all
}

func (s *state) namesEngineByID(expression string) bool {
	text := strings.ToLower(constraint.Canonical(expression))
	return slices.ContainsFunc(s.engines, func(e swarm.Node) bool {
		return text == "node.id=="+e.ID || text == "node.id!="+e.ID
	})
}

// networkProblems names a network with --config-from that the tasks of a service use. skep rejects new tasks there
// while the engine has containers in it, because both would get the same addresses.
func networkProblems(service swarm.Service, onEngines []swarm.Task) []string {
	for _, t := range onEngines {
		for _, a := range t.NetworksAttachments {
			if from := a.Network.Spec.ConfigFrom; from != nil && from.Network != "" {
				return []string{fmt.Sprintf("service %s is in the network %s, where skep and an engine would give out "+
					"the same addresses: scale it to 0 for the move, or remove it if it is global",
					service.Spec.Name, a.Network.Spec.Name)}
			}
		}
	}
	return nil
}

// secretProblems names the secrets of a service that have a driver. Its running tasks may have their data
// from Docker's managers, but new ones would fail.
func secretProblems(s *state, service swarm.Service) (all []string) {
	container := service.Spec.TaskTemplate.ContainerSpec
	if container == nil {
		return nil
	}
	for _, r := range container.Secrets {
		if driver, ok := s.drivers[r.SecretID]; ok {
			all = append(all, fmt.Sprintf("service %s has the secret %s from the driver %s, and skep does not support "+
				"secret drivers: give it a secret without one", service.Spec.Name, r.SecretName, driver))
		}
	}
	return all
}

// nodeOf returns what constraints need of skep's node when it has the labels of its engine.
func nodeOf(n, engine swarm.Node) *swarmv1.Node {
	is := &swarmv1.Node{
		Id:     n.ID,
		Spec:   &swarmv1.NodeSpec{Annotations: &swarmv1.Annotations{Labels: mergedLabels(n, engine)}},
		Status: &swarmv1.NodeStatus{Addr: n.Status.Addr},
		Description: &swarmv1.NodeDescription{
			Hostname: n.Description.Hostname,
			Platform: &swarmv1.Platform{Architecture: n.Description.Platform.Architecture, Os: n.Description.Platform.OS},
			Engine:   &swarmv1.EngineDescription{Labels: n.Description.Engine.Labels},
		},
	}
	if n.Spec.Role == swarm.NodeRoleManager {
		is.Role = swarmv1.NodeRole_MANAGER
	}
	return is
}
