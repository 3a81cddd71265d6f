//go:build linux

package network

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	skepv1 "github.com/skep/skep/api/skep/v1"
)

// precedence decides between the owners of one DNS name in a stack: only those with the lowest value count.
// Names that a manager has accepted come before those that a node has reported.
type precedence uint8

const (
	// serviceName is the name or an alias of a service, either of them after "tasks.", or the name of
	// a task.
	serviceName precedence = iota
	// taskHostname is the hostname of a task's container, which often equals the name of its service.
	taskHostname
	// attachmentName is any name of a container that is not a task's.
	attachmentName
	// reservedName is a name that a service keeps for its stack. It has no addresses.
	reservedName
)

// nameOwner is a service or a member that has a DNS name.
type nameOwner struct {
	service, member string
	tasks           bool // resolves to the addresses of all tasks, not to the virtual IP
	alias           bool // the name is an alias of a service, so other services may have it too
	precedence      precedence
}

// reverseName is the name of an address.
type reverseName struct {
	name       string
	precedence precedence
	member     string // empty for a virtual IP
}

// precedencesOf returns the precedence of a member's name, and that of its aliases.
func precedencesOf(m *skepv1.Member) (name, aliases precedence) {
	if m.GetServiceId() == "" {
		return attachmentName, attachmentName
	}
	return serviceName, taskHostname
}

// eachName calls do with each name of a member.
func eachName(m *skepv1.Member, do func(name string, b nameOwner)) {
	ofName, ofAliases := precedencesOf(m)
	do(m.GetName(), nameOwner{member: m.GetId(), precedence: ofName})
	for _, alias := range m.GetAliases() {
		do(alias, nameOwner{member: m.GetId(), precedence: ofAliases})
	}
}

// eachServiceName calls do with each name of a service.
func eachServiceName(s *skepv1.Balanced, do func(name string, b nameOwner)) {
	for i, name := range append([]string{s.GetName()}, s.GetAliases()...) {
		do(name, nameOwner{service: s.GetId(), alias: i > 0})
		do("tasks."+name, nameOwner{service: s.GetId(), alias: i > 0, tasks: true})
	}
	for _, name := range s.GetReservedNames() {
		do(name, nameOwner{service: s.GetId(), precedence: reservedName})
	}
}

// serviceOf returns the service that an owner is, or is a task of. It returns nil if the network has no such service.
func (r *networkView) serviceOf(b nameOwner) *skepv1.Balanced {
	return r.services[cmp.Or(b.service, r.members[b.member].GetServiceId())]
}

// stackOf returns the stack of an owner, or "" if it has none.
func (r *networkView) stackOf(b nameOwner) string {
	if s := r.serviceOf(b); s != nil {
		return s.GetStack()
	}
	return r.members[b.member].GetStack()
}

func (r *networkView) addName(name string, b nameOwner) {
	name = strings.ToLower(name)
	if name != "" && !slices.Contains(r.names[name], b) {
		r.names[name] = append(slices.Clip(r.names[name]), b)
	}
}

func (r *networkView) removeName(name string, b nameOwner) {
	name = strings.ToLower(name)
	left := slices.DeleteFunc(slices.Clone(r.names[name]), func(other nameOwner) bool { return other == b })
	if r.names[name] = left; len(left) == 0 {
		delete(r.names, name)
	}
}

// lookup returns the addresses of a name's owners that have the stack and the precedence of the winner. asker is
// the ID of the member that wants to know.
func (r *networkView) lookup(name string, winner nameOwner, asker string) (all []netip.Addr) {
	stack := r.stackOf(winner)
	var members []*skepv1.Member
	least := starting // a client of a single task gains nothing by not finding it
	for _, b := range r.names[name] {
		if b.precedence != winner.precedence || r.stackOf(b) != stack {
			continue
		}
		s := r.services[b.service]
		switch {
		case s == nil:
			members = append(members, r.members[b.member])
		case !b.tasks && len(s.GetAddresses()) > 0:
			// A task cannot listen on a virtual IP, and another task would answer its health check there.
			if self := r.tasks[b.service][asker]; self.GetResolvesToSelf() {
				return parseAddrs(self.GetAddresses())
			}
			all = append(all, parseAddrs(s.GetAddresses())...)
		default:
			members, least = slices.AppendSeq(members, maps.Values(r.tasks[b.service])), portsClosed
		}
	}
	best := bestOf(slices.Values(members))
	// The members of a cluster look for each other before they serve.
	if slices.ContainsFunc(members, func(m *skepv1.Member) bool { return m.GetId() == asker }) {
		least = starting
	} else {
		least = max(least, best)
	}
	for _, m := range members {
		if readinessOf(m) >= least || (best < least && isLastResort(m, best)) {
			all = append(all, parseAddrs(m.GetAddresses())...)
		}
	}
	return all
}
