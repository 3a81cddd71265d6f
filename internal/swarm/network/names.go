//go:build linux

package network

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	skepv1 "github.com/skep/skep/api/skep/v1"
)

// precedence decides between the owners of one DNS name: only those with the lowest value count.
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
	precedences // number of precedences
)

// nameOwner is a service or a member that has a DNS name.
type nameOwner struct {
	service, member string
	tasks           bool // resolves to the addresses of all tasks, not to the virtual IP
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

// eachName calls do with each name of a member. Older managers send the aliases of a service
// with its tasks, too. This is harmless, as the service itself takes precedence.
func eachName(m *skepv1.Member, do func(name string, b nameOwner)) {
	ofName, ofAliases := precedencesOf(m)
	do(m.GetName(), nameOwner{member: m.GetId(), precedence: ofName})
	for _, alias := range m.GetAliases() {
		do(alias, nameOwner{member: m.GetId(), precedence: ofAliases})
	}
}

// visibleNetworks are the networks of one container.
type visibleNetworks struct {
	ids   []string // in the order in which they are searched
	views map[string]*networkView
	own   map[string]netip.Addr // the container's address in each network
}

// resolve returns the addresses of a name in lower case, and whether the name exists. The name may be
// qualified with the name of its network. An owner without addresses, such as a service without
// running tasks, still hides the owners of lower precedence in all networks.
func (v visibleNetworks) resolve(name string) (found []netip.Addr, known bool) {
	for p := range precedences {
		if found, known = v.lookup(name, p); known {
			return found, true
		}
	}
	return nil, false
}

// lookup is resolve for the owners of one precedence. The first network with addresses answers.
func (v visibleNetworks) lookup(name string, p precedence) (found []netip.Addr, known bool) {
	for _, id := range v.ids {
		r := v.views[id]
		if r == nil {
			continue
		}
		asker := r.owners[v.own[id]].member
		all, has := r.lookup(name, p, asker)
		if !has {
			if short, ok := strings.CutSuffix(name, "."+strings.ToLower(r.name)); ok {
				all, has = r.lookup(short, p, asker)
			}
		}
		if len(all) > 0 {
			if other := v.servedElsewhere(r, name); other != nil {
				return other.lookup(name, p, "")
			}
			return all, true
		}
		known = known || has
	}
	return nil, known
}

// servedElsewhere returns another network in which a name leads to ready tasks of the same service, if it leads
// to a virtual IP without any in r. That is so while an update adds r to the service.
func (v visibleNetworks) servedElsewhere(r *networkView, name string) *networkView {
	service := r.balancedBy(name)
	if service == "" || r.hasReadyTask(service) {
		return nil
	}
	for _, id := range v.ids {
		if other := v.views[id]; other != nil && other.balancedBy(name) == service && other.hasReadyTask(service) {
			return other
		}
	}
	return nil
}

// balancedBy returns the ID of a service if a name means its virtual IP and no other service, or else "".
func (r *networkView) balancedBy(name string) (service string) {
	for _, b := range r.names[name] {
		switch {
		case b.precedence != serviceName:
		case service != "" || b.tasks || len(r.services[b.service].GetAddresses()) == 0:
			return ""
		default:
			service = b.service
		}
	}
	return service
}

func (r *networkView) hasReadyTask(service string) bool {
	for _, m := range r.tasks[service] {
		if readinessOf(m) == portsOpen {
			return true
		}
	}
	return false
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
		for p := range owner.precedence {
			if _, taken := v.lookup(strings.ToLower(name), p); taken {
				return ""
			}
		}
		return name
	}
	return ""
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

// lookup returns the addresses of a name's owners with precedence p, and whether there are such owners. asker is
// the ID of the member that wants to know.
func (r *networkView) lookup(name string, p precedence, asker string) (all []netip.Addr, known bool) {
	var members []*skepv1.Member
	least := starting // a client of a single task gains nothing by not finding it
	for _, b := range r.names[name] {
		if b.precedence != p {
			continue
		}
		known = true
		s := r.services[b.service]
		switch {
		case s == nil:
			members = append(members, r.members[b.member])
		case !b.tasks && len(s.GetAddresses()) > 0:
			all = append(all, parseAddrs(s.GetAddresses())...)
		default:
			members, least = slices.AppendSeq(members, maps.Values(r.tasks[b.service])), portsClosed
		}
	}
	// The members of a cluster look for each other before they serve.
	if slices.ContainsFunc(members, func(m *skepv1.Member) bool { return m.GetId() == asker }) {
		least = starting
	} else {
		least = max(least, bestOf(slices.Values(members)))
	}
	for _, m := range members {
		if readinessOf(m) >= least {
			all = append(all, parseAddrs(m.GetAddresses())...)
		}
	}
	return all, known
}
