//go:build linux

package network

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/swarm/model/servicename"
)

// visibleNetworks are the networks of one container. They decide what a name means there.
type visibleNetworks struct {
	ids   []string // in any order
	views map[string]*networkView
	own   map[string]netip.Addr // the container's address in each network
	// former has the names that services of its stack have had while it ran, in lower case.
	former map[string]bool
}

// candidate is one possible meaning of a name.
type candidate struct {
	nameOwner
	network *networkView
	name    string // without the name of the network
	stack   string // of the owner
	asker   string // the ID of the container that asks, as a member of this network
}

// resolve returns the addresses of a name in lower case, and whether the name exists. The name may be
// qualified with the name of its network. The best candidate answers even if it has no addresses, so a name
// keeps its meaning while a service has no running task.
func (v visibleNetworks) resolve(name string) (found []netip.Addr, known bool) {
	all := v.candidates(name)
	if len(all) == 0 {
		return nil, false
	}
	best := all[0]
	// While an update adds a network to a service or removes one, only some of its tasks are in that network.
	for _, c := range all[1:] {
		if c.service != "" && c.nameOwner == best.nameOwner && c.servesBetter(best) {
			best = c
		}
	}
	return best.network.lookup(best.name, best.nameOwner, best.asker), true
}

// servesBetter reports whether a service has readier tasks in the network of c than in that of other, or else more.
func (c candidate) servesBetter(other candidate) bool {
	if own, others := c.readiness(), other.readiness(); own != others {
		return own > others
	}
	return len(c.network.tasks[c.service]) > len(other.network.tasks[c.service])
}

// readiness returns that of the best task that the candidate's service has in the candidate's network.
func (c candidate) readiness() readiness { return bestOf(maps.Values(c.network.tasks[c.service])) }

// candidates returns the meanings of a name in all networks, the best one first.
func (v visibleNetworks) candidates(name string) (all []candidate) {
	stack := v.stack()
	for _, id := range v.ids {
		r := v.views[id]
		if r == nil {
			continue
		}
		names := []string{name}
		if short, isQualified := strings.CutSuffix(name, "."+strings.ToLower(r.name)); isQualified {
			names = append(names, short)
		}
		for _, name := range names {
			for _, b := range r.names[name] {
				c := candidate{nameOwner: b, network: r, name: name, stack: r.stackOf(b), asker: r.owners[v.own[id]].member}
				if b.precedence != reservedName && (c.stack == stack || !v.belongsTo(stack, name)) {
					all = append(all, c)
				}
			}
		}
	}
	slices.SortFunc(all, func(a, b candidate) int { return compareCandidates(stack, a, b) })
	return all
}

// belongsTo reports whether a service of the container's stack has a name, reserves it, or has done so earlier.
func (v visibleNetworks) belongsTo(stack, name string) bool {
	for _, name := range servicename.Reservations(name) {
		if v.former[name] {
			return true
		}
		for _, id := range v.ids {
			r := v.views[id]
			isOwn := func(b nameOwner) bool { return b.service != "" && r.stackOf(b) == stack }
			if r != nil && slices.ContainsFunc(r.names[name], isOwn) {
				return true
			}
		}
	}
	return false
}

// rememberNames keeps the names of the stack's services that were removed or changed. While a stack is removed, its
// last tasks would otherwise reach another stack by them.
func (v visibleNetworks) rememberNames(former []*skepv1.Balanced) {
	for _, s := range former {
		if s.GetStack() == "" || s.GetStack() != v.stack() {
			continue
		}
		eachServiceName(s, func(name string, b nameOwner) {
			if !b.tasks && len(v.former) < servicename.MaxReserved {
				v.former[strings.ToLower(name)] = true
			}
		})
	}
}

// stack returns the stack of the container. All containers and services without a stack have the stack "".
func (v visibleNetworks) stack() (stack string) {
	for _, id := range v.ids {
		if r := v.views[id]; r != nil {
			stack = cmp.Or(stack, r.stackOf(nameOwner{member: r.owners[v.own[id]].member}))
		}
	}
	return stack
}

// compareCandidates orders the meanings of a name for a container of a stack. docs/design/networking.md lists this order.
func compareCandidates(stack string, a, b candidate) int {
	prefer := func(holds func(candidate) bool) int {
		switch {
		case holds(a) == holds(b):
			return 0
		case holds(a):
			return -1
		}
		return 1
	}
	return cmp.Or(
		cmp.Compare(a.precedence, b.precedence),
		prefer(func(c candidate) bool { return c.stack == stack }),
		prefer(func(c candidate) bool { return !c.alias }),
		prefer(func(c candidate) bool { return stack != "" && c.network.stack == stack }),
		prefer(func(c candidate) bool { return c.network.stack != "" }),
		cmp.Compare(a.network.name, b.network.name),
		cmp.Compare(a.network.serviceOf(a.nameOwner).GetCreated(), b.network.serviceOf(b.nameOwner).GetCreated()),
		cmp.Compare(a.stack, b.stack),
		cmp.Compare(b.name, a.name), // a name with a dot comes before a qualified one
	)
}

// nameOf returns the qualified name of an address, or "". A container has none if its name resolves
// to a service or a task.
func (v visibleNetworks) nameOf(a netip.Addr) string {
	for _, id := range v.ids {
		r := v.views[id]
		if r == nil || r.owners[a].name == "" {
			continue
		}
		owner := r.owners[a]
		name := owner.name + "." + r.name
		hides := func(c candidate) bool { return c.precedence < owner.precedence }
		if slices.ContainsFunc(v.candidates(strings.ToLower(name)), hides) {
			return ""
		}
		return name
	}
	return ""
}
