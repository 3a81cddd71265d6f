package swarmapi

import (
	"fmt"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/access/users"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/datawarning"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// networkWarnings returns the warnings about the networks of a stored service: problems that are not certain, and
// those that an earlier release has accepted.
func (c call) networkWarnings(spec *swarmv1.ServiceSpec) []string {
	var all []string
	var networks []*swarmv1.Network
	for _, a := range spec.GetTask().GetNetworks() {
		found, err := c.control.GetNetwork(c.ctx, &swarmv1.GetNetworkRequest{NetworkId: a.GetTarget()})
		if err != nil {
			return append(all, fmt.Sprintf("the service is stored, but its networks were not checked: %v", err))
		}
		network := found.GetNetwork().GetSpec()
		networks = append(networks, found.GetNetwork())
		if problem := validate.AddressProblem(network); problem != "" {
			all = append(all, fmt.Sprintf("network %s: %s", network.GetAnnotations().GetName(), problem))
		}
	}
	if problem, _ := validate.PortProblem(networks); problem != "" && len(spec.GetEndpoint().GetPorts()) > 0 {
		all = append(all, "published ports may not work: "+problem)
	}
	return all
}

// preferenceWarnings returns a warning for each placement preference that the scheduler ignores.
func preferenceWarnings(spec *swarmv1.ServiceSpec) (all []string) {
	for _, p := range spec.GetTask().GetPlacement().GetPreferences() {
		if key := p.GetSpread().GetSpreadDescriptor(); constraint.Label(key) == nil {
			all = append(all, fmt.Sprintf("the placement preference spread=%s has no effect: "+
				"it must begin with node.labels. or engine.labels.", key))
		}
	}
	return all
}

// stackWarnings returns a warning for each grant of a stack that shares names with the stack of a stored service.
// Only admins get them: other users must not learn of grants, and their stacks overlap no other grant.
func (c call) stackWarnings(spec *swarmv1.ServiceSpec) []string {
	stack := spec.GetAnnotations().GetLabels()[swarmv1.LabelStack]
	if stack == "" || !access.UserOf(c.ctx).IsAdmin() {
		return nil
	}
	registry, err := users.Load(c.ctx, c.control)
	if err != nil {
		return []string{fmt.Sprintf("the service is stored, but its stack was not checked: %v", err)}
	}
	var all []string
	for _, u := range registry.Users {
		for _, granted := range u.Stacks {
			if name := access.SharedName(stack, granted); name != "" {
				all = append(all, fmt.Sprintf("the stack %s overlaps the stack %s of the user %s: a name such as %s "+
					"could belong to both; rename one of them", stack, granted, u.Name, name))
			}
		}
	}
	return all
}

// dataWarnings returns the warnings about what a service's spec means for its data. old is nil for a new
// service.
func dataWarnings(old, s *swarmv1.Service) []string {
	var all []string
	if localvolume.StartsFirst(s) {
		volume, bind := localvolume.UnsharedVolume(s), writableBind(s)
		switch {
		case volume != "" && len(s.GetAnonymousVolumes()) > 0: // skep deploy chose the order before it knew of them
		case volume != "":
			all = append(all, fmt.Sprintf("start-first does not apply to this service: its old task is stopped first, "+
				"so that two tasks never write to the volume %s", volume))
		case skeplabel.SharesData(s.GetSpec().GetAnnotations()):
		case bind != "" && (localvolume.HasOneReplica(s) || s.GetSpec().GetGlobal() != nil):
			all = append(all, fmt.Sprintf("with start-first, the old and the new task can write to the bind mount %s "+
				"at the same time; if that is unsafe, use stop-first, a read-only mount or a named volume", bind))
		}
	}
	shared := skeplabel.SharesData(old.GetSpec().GetAnnotations())
	shares := skeplabel.SharesData(s.GetSpec().GetAnnotations())
	for _, m := range localvolume.MountsOfSlot(old, localvolume.FirstSlot(old)) {
		hasCopies := m.Bound && m.Writes && !m.Exclusive
		if hasCopies && shares && !shared {
			all = append(all, fmt.Sprintf("each replica gets the first one's data in %s at its next start; "+
				"what replicas have written on other nodes stays there", m.Name))
		}
	}
	return append(all, datawarning.OfScaling(old, s)...)
}

// writableBind returns the source of a service's first writable bind mount that may hold data, or "".
func writableBind(s *swarmv1.Service) string {
	for _, m := range s.GetSpec().GetTask().GetContainer().GetMounts() {
		if localvolume.IsWritableBind(m) {
			return m.GetSource()
		}
	}
	return ""
}
