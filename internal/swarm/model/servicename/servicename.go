// Package servicename lists the DNS names that services have in their networks, and finds the names that services
// of different stacks share. It resolves nothing: package network does that on each node.
package servicename

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Name is a DNS name in one network.
type Name struct {
	Network string // as the spec has it: an ID in a stored spec
	Text    string // in lower case
}

// Unqualified returns the name without the prefix "tasks." and without the name of its network at its end.
func (n Name) Unqualified(networkName string) Name {
	n.Text = strings.TrimSuffix(strings.TrimPrefix(n.Text, "tasks."), "."+strings.ToLower(networkName))
	return n
}

// Of returns the name and the aliases of a service in each of its networks.
func Of(spec *swarmv1.ServiceSpec) (all []Name) {
	for _, a := range slices.Concat(spec.GetTask().GetNetworks(), spec.GetNetworks()) {
		for _, text := range append([]string{spec.GetAnnotations().GetName()}, a.GetAliases()...) {
			all = append(all, Name{a.GetTarget(), strings.ToLower(text)})
		}
	}
	return all
}

// Stack returns the stack of a service, or "" if it has none.
func Stack(s *swarmv1.Service) string {
	return s.GetSpec().GetAnnotations().GetLabels()[swarmv1.LabelStack]
}

// CompareAge orders services from the oldest to the newest.
func CompareAge(a, b *swarmv1.Service) int {
	age := a.GetMeta().GetCreatedAt().AsTime().Compare(b.GetMeta().GetCreatedAt().AsTime())
	return cmp.Or(age, cmp.Compare(Stack(a), Stack(b)))
}

// Owners returns the services that have each name. Containers of a stack without that name reach the stack of the
// first service: the one that has it as its full name, or else the oldest.
func Owners(services []*swarmv1.Service) map[Name][]*swarmv1.Service {
	owners := map[Name][]*swarmv1.Service{}
	for _, s := range slices.SortedFunc(slices.Values(services), CompareAge) {
		for _, name := range Of(s.GetSpec()) {
			if strings.EqualFold(name.Text, s.GetSpec().GetAnnotations().GetName()) {
				owners[name] = slices.Insert(owners[name], 0, s)
			} else {
				owners[name] = append(owners[name], s)
			}
		}
	}
	return owners
}

// Ambiguity is a name that services of several stacks have in a network, where a service of yet another stack, such
// as a router, could ask for it.
type Ambiguity struct {
	Name
	// Services has the full names of the owners, in the order of Owners.
	Services []string
}

// Ambiguities returns all ambiguous names, sorted by their texts.
func Ambiguities(services []*swarmv1.Service) (all []Ambiguity) {
	owners := Owners(services)
	stacksIn := map[string]map[string]bool{} // by network
	for name, of := range owners {
		if stacksIn[name.Network] == nil {
			stacksIn[name.Network] = map[string]bool{}
		}
		maps.Copy(stacksIn[name.Network], stacksOf(of))
	}
	for name, of := range owners {
		if stacks := len(stacksOf(of)); stacks == 1 || stacks == len(stacksIn[name.Network]) {
			continue
		}
		var names []string
		for _, s := range of {
			names = append(names, s.GetSpec().GetAnnotations().GetName())
		}
		all = append(all, Ambiguity{name, slices.Compact(names)})
	}
	slices.SortFunc(all, func(a, b Ambiguity) int {
		return cmp.Or(cmp.Compare(a.Text, b.Text), cmp.Compare(a.Network, b.Network))
	})
	return all
}

func stacksOf(services []*swarmv1.Service) map[string]bool {
	stacks := map[string]bool{}
	for _, s := range services {
		stacks[Stack(s)] = true
	}
	return stacks
}
