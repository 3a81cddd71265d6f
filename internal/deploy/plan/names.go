package plan

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/deploy/stack"
	"github.com/skep/skep/internal/swarm/model/servicename"
)

// In Docker's swarm mode, a deploy creates services in the order of their dependencies. Until a service exists, its name
// could lead to another stack in a shared network. So each service in such a network lists the names of its stack in a
// label.

// namesToReserve returns the names by which a service reaches the other services of its stack, sorted. It returns nil
// if the service is in no external network.
func (p *planner) namesToReserve(s *stack.Service) (names []string) {
	joins := func(network string) bool {
		return slices.ContainsFunc(s.Spec.TaskTemplate.Networks, func(a swarm.NetworkAttachmentConfig) bool {
			return a.Target == network
		})
	}
	isShared := func(n stack.Network) bool { return n.External && joins(n.Name) }
	if !p.have.Skep || !slices.ContainsFunc(p.want.Networks, isShared) {
		return nil
	}
	for _, other := range slices.Concat(p.want.Services, p.want.LeftOut) {
		task := other.Spec.TaskTemplate
		for _, a := range task.Networks {
			if other.Spec.Name != s.Spec.Name && joins(a.Target) {
				names = slices.Concat(names, a.Aliases, servicename.ReservedHostname(task.ContainerSpec.Hostname))
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// reserve writes the label with the reserved names.
func (s *Service) reserve(names []string) {
	if len(names) > 0 {
		s.Spec.Labels[servicename.ReservedLabel] = strings.Join(names, ",")
	}
}

// keepReserved reserves those of the names that the stored service has reserved already. So a name that has left the
// files is released, while a new name alone is no reason for an update.
func (s *Service) keepReserved(names []string) {
	if s.Old == nil {
		return
	}
	stored := strings.Split(s.Old.Spec.Labels[servicename.ReservedLabel], ",")
	s.reserve(slices.DeleteFunc(stored, func(name string) bool { return !slices.Contains(names, name) }))
}
