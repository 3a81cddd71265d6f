package access

import (
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/servicename"
)

// CheckNames returns a permission error if a spec would give a service a DNS name of another stack, in a network that
// the user shares with others. The spec names its networks by their IDs, networks has their specs, and services are
// all stored services.
//
// Only new names are checked, so that no other stack can lock the user out of a service.
func CheckNames(
	u *User, spec *swarmv1.ServiceSpec, networks map[string]*swarmv1.NetworkSpec, services []*swarmv1.Service,
) error {
	if u.IsAdmin() {
		return nil
	}
	var stored *swarmv1.Service // nil for a new service
	var foreign []*swarmv1.Service
	for _, s := range services {
		switch a := s.GetSpec().GetAnnotations(); {
		case a.GetName() == spec.GetAnnotations().GetName():
			stored = s
		case !u.owns(a.GetLabels()):
			foreign = append(foreign, s)
		}
	}
	existing, owners := servicename.Of(stored.GetSpec()), servicename.Owners(foreign)
	for _, name := range servicename.Of(spec) {
		network := networks[name.Network].GetAnnotations()
		if u.owns(network.GetLabels()) || slices.Contains(existing, name) {
			continue
		}
		if stack := u.foreignStackIn(name.Text, foreign); stack != "" {
			return u.deny("use the alias %q in the shared network %s: names with %s_ belong to the stack %[3]s",
				name.Text, network.GetName(), stack)
		}
		// A shared alias leads to the oldest service, so only an older service can take it away from its owner.
		rivals := slices.Concat(owners[name], owners[name.Unqualified(network.GetName())])
		if stored != nil && len(rivals) > 0 && servicename.CompareAge(stored, rivals[0]) < 0 {
			return u.deny("take the name %q in the shared network %s from the service %s: use another name, or remove "+
				"the service %s and deploy it again, which leaves the name to the older service", name.Text,
				network.GetName(), rivals[0].GetSpec().GetAnnotations().GetName(), spec.GetAnnotations().GetName())
		}
	}
	return nil
}

// foreignStackIn returns the stack of one of the services if a part of a DNS name begins like the names of that
// stack, as in blog_db or db.blog_default. Otherwise it returns "".
func (u *User) foreignStackIn(name string, services []*swarmv1.Service) string {
	for part := range strings.SplitSeq(name, ".") {
		isIn := func(stack string) bool { return stack != "" && strings.HasPrefix(part, strings.ToLower(stack)+"_") }
		if slices.ContainsFunc(u.Stacks, isIn) {
			continue
		}
		for _, s := range services {
			if isIn(servicename.Stack(s)) {
				return servicename.Stack(s)
			}
		}
	}
	return ""
}
