package plan

import (
	"math"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/deploy/stack"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/history"
)

// withoutJobs returns a release without the jobs that run once. The client of a deploy chooses the services for its
// record, so a deployer could list an admin's migration there, and a rollback would run it again.
func withoutJobs(release history.Release) *history.Release {
	runsOnce := func(s history.Service) bool { return stack.RunsOnce(s.Spec) }
	release.Services = slices.DeleteFunc(slices.Clone(release.Services), runsOnce)
	isMissing := func(name string) bool {
		return !slices.ContainsFunc(release.Services, func(s history.Service) bool { return s.Spec.Name == name })
	}
	for i, s := range release.Services {
		release.Services[i].After = slices.DeleteFunc(slices.Clone(s.After), isMissing)
	}
	return &release
}

// checkChangedContent refuses to give a service that needs an admin a secret or config that a deployer may have changed.
// Managers protect the data from deployers only while such a service uses it, and not while the history names it.
func (p *planner) checkChangedContent(service *draft, changed Stored) {
	isChanged := func(c Content) bool { return c.ID == changed.ID }
	isInUse := service.old != nil && slices.ContainsFunc(referencesOf(service.old.Spec), isChanged)
	isExposed := func(projectMounts bool) bool {
		isProtected := isInUse && p.needsAdmin(service.old.Spec, projectMounts)
		return p.needsAdmin(service.Spec, projectMounts) && !isProtected
	}
	if changed.Labels[stack.Label] == "" || !isExposed(false) && !isExposed(true) {
		return
	}
	p.refuse("service %s has settings that need an admin, and %s %s was changed after deploy %d, perhaps by a deployer; "+
		"deploy from files", service.Spec.Name, changed.Kind, changed.Name, p.Restores)
}

// needsAdmin reports whether no grant of ports and networks would let a deployer of the stack store a spec.
func (p *planner) needsAdmin(spec swarm.ServiceSpec, projectMounts bool) bool {
	deployer := &access.User{Role: access.Deployer, Stacks: []string{p.Stack}, ProjectMounts: projectMounts}
	deployer.Ports = []access.PortRange{{First: 1, Last: math.MaxUint16}}
	for _, n := range p.have.Networks {
		deployer.Networks = append(deployer.Networks, n.Name)
	}
	return p.checkSpecFor(deployer, spec, p.facts()) != nil
}
