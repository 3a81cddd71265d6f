//go:build linux

package network

import (
	"maps"
	"net/netip"
	"slices"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/network/loadbalancer"
	"github.com/skep/skep/internal/swarm/network/networkclient"
)

// networkView is a network as its containers see it: DNS names, and virtual IPs with their
// backends. It has no side effects, and update keeps it current.
type networkView struct {
	name      string
	stack     string
	encrypted bool
	subnets   []string
	members   map[string]*skepv1.Member
	services  map[string]*skepv1.Balanced
	hosts     map[string]*skepv1.Host
	tasks     map[string]map[string]*skepv1.Member // by service
	names     map[string][]nameOwner               // in lower case
	owners    map[netip.Addr]reverseName           // for reverse lookups
	backends  map[netip.Addr]loadbalancer.Backends
	// Set while tasks move from engines to skep: the subnets of tasks on skep's nodes and of those on
	// engines.
	skep, engines netip.Prefix
}

func newNetworkView() *networkView {
	return &networkView{
		members: map[string]*skepv1.Member{}, services: map[string]*skepv1.Balanced{}, tasks: map[string]map[string]*skepv1.Member{},
		names: map[string][]nameOwner{}, owners: map[netip.Addr]reverseName{},
		backends: map[netip.Addr]loadbalancer.Backends{},
	}
}

// backendChanges holds the virtual IPs whose backends have changed.
type backendChanges struct {
	set     map[netip.Addr]loadbalancer.Backends
	removed []netip.Addr
	// former has the previous versions of the services that were changed or removed.
	former []*skepv1.Balanced
	// canWait is set if large services have gained backends, and nothing else has changed.
	canWait bool
}

// manyBackends is the number of ready backends from which a service can do without further ones for a moment.
const manyBackends = 10

// onlyGrows reports whether a large service keeps all of its backends, and the ready ones stay ready. keepPlaces
// has ordered those.
func onlyGrows(before, now loadbalancer.Backends) bool {
	ready := len(before.Ready)
	if ready < manyBackends || len(now.Ready) < ready || !slices.Equal(before.Ready, now.Ready[:ready]) {
		return false
	}
	others := map[netip.Addr]bool{}
	for _, a := range slices.Concat(now.Ready[ready:], now.Leaving) {
		others[a] = true
	}
	return !slices.ContainsFunc(before.Leaving, func(a netip.Addr) bool { return !others[a] })
}

// update applies a new state of the network, and returns the changed backends. Unchanged
// members and services must be the same objects as before.
func (r *networkView) update(n *networkclient.Network) backendChanges {
	r.name, r.hosts = n.Settings.GetName(), maps.Clone(n.Hosts)
	r.stack, r.subnets = n.Settings.GetStack(), n.Settings.GetSubnets()
	r.encrypted = isEncrypted(n)
	r.skep, r.engines = movingSubnets(n.Settings)
	stirred, moved := map[string]bool{}, map[netip.Addr]bool{}
	for id, was := range r.members {
		if n.Members[id] != was {
			r.removeMember(was)
			stirred[was.GetServiceId()] = true
		}
	}
	var former []*skepv1.Balanced
	for id, was := range r.services {
		if n.Services[id] != was {
			r.removeService(was)
			former = append(former, was)
			stirred[id] = true
			for _, a := range parseAddrs(was.GetAddresses()) {
				moved[a] = true
			}
		}
	}
	for id, s := range n.Services {
		if r.services[id] != s {
			r.addService(s)
			stirred[id] = true
		}
	}
	for id, m := range n.Members {
		if r.members[id] != m {
			r.addMember(m)
			stirred[m.GetServiceId()] = true
		}
	}
	canWait := len(moved) == 0
	for id := range stirred {
		if s := r.services[id]; s != nil {
			canWait = r.updateBackends(s) && canWait
			for _, a := range parseAddrs(s.GetAddresses()) {
				moved[a] = true
			}
		}
	}
	s := backendChanges{set: make(map[netip.Addr]loadbalancer.Backends, len(moved)), former: former}
	s.canWait = canWait && len(moved) > 0
	for a := range moved {
		if b, there := r.backends[a]; there {
			s.set[a] = b
		} else {
			s.removed = append(s.removed, a)
		}
	}
	return s
}

// movingSubnets returns the subnets of both parts of a network whose tasks move from engines to skep.
func movingSubnets(s *skepv1.NetworkSettings) (skep, engines netip.Prefix) {
	if s.GetOptions()[extension.OptionCarrier] != extension.CarrierBoth {
		return skep, engines
	}
	for _, text := range s.GetSubnets() {
		if p, err := netip.ParsePrefix(text); err == nil && p.Addr().Is4() {
			engines = p
			break
		}
	}
	skep, _ = netip.ParsePrefix(s.GetOptions()[extension.OptionSubnet])
	return skep, engines
}

func (r *networkView) addMember(m *skepv1.Member) {
	r.members[m.GetId()] = m
	eachName(m, r.addName)
	ofName, _ := precedencesOf(m)
	for _, a := range parseAddrs(m.GetAddresses()) {
		r.owners[a] = reverseName{name: m.GetName(), precedence: ofName, member: m.GetId()}
	}
	if id := m.GetServiceId(); id != "" {
		if r.tasks[id] == nil {
			r.tasks[id] = map[string]*skepv1.Member{}
		}
		r.tasks[id][m.GetId()] = m
	}
}

func (r *networkView) removeMember(m *skepv1.Member) {
	delete(r.members, m.GetId())
	eachName(m, r.removeName)
	for _, a := range parseAddrs(m.GetAddresses()) {
		if r.owners[a].name == m.GetName() {
			delete(r.owners, a)
		}
	}
	if all := r.tasks[m.GetServiceId()]; all != nil {
		if delete(all, m.GetId()); len(all) == 0 {
			delete(r.tasks, m.GetServiceId())
		}
	}
}

func (r *networkView) addService(s *skepv1.Balanced) {
	r.services[s.GetId()] = s
	eachServiceName(s, r.addName)
	for _, a := range parseAddrs(s.GetAddresses()) {
		r.owners[a] = reverseName{name: s.GetName(), precedence: serviceName}
	}
}

func (r *networkView) removeService(s *skepv1.Balanced) {
	delete(r.services, s.GetId())
	eachServiceName(s, r.removeName)
	for _, a := range parseAddrs(s.GetAddresses()) {
		delete(r.backends, a)
		if r.owners[a].name == s.GetName() {
			delete(r.owners, a)
		}
	}
}

// updateBackends computes the backends of a service's virtual IPs, and reports whether that change can wait.
func (r *networkView) updateBackends(s *skepv1.Balanced) (canWait bool) {
	canWait = true
	best := bestOf(maps.Values(r.tasks[s.GetId()]))
	serving := max(portsClosed, best)
	for _, virtual := range parseAddrs(s.GetAddresses()) {
		var b loadbalancer.Backends
		for _, id := range slices.Sorted(maps.Keys(r.tasks[s.GetId()])) {
			m := r.tasks[s.GetId()][id]
			for _, a := range parseAddrs(m.GetAddresses()) {
				switch {
				case a.Is4() != virtual.Is4():
				case readinessOf(m) == serving, isLastResort(m, best):
					b.Ready = append(b.Ready, a)
				case !m.GetLost():
					b.Leaving = append(b.Leaving, a)
				}
			}
		}
		b.Ready = keepPlaces(r.backends[virtual].Ready, b.Ready)
		canWait = canWait && onlyGrows(r.backends[virtual], b)
		r.backends[virtual] = b
	}
	return canWait
}

// keepPlaces returns the addresses of now, with as many as possible at the index that they had before. Each
// index is an entry in the kernel's table of each container, so one more backend must not shift the others.
func keepPlaces(before, now []netip.Addr) []netip.Addr {
	if len(before) == 0 || len(now) == 0 {
		return now
	}
	unplaced := make(map[netip.Addr]int, len(now))
	for _, a := range now {
		unplaced[a]++
	}
	placed := make([]netip.Addr, len(now))
	for i, a := range before[:min(len(before), len(now))] {
		if unplaced[a] > 0 {
			placed[i] = a
			unplaced[a]--
		}
	}
	free := 0
	for _, a := range now {
		if unplaced[a] == 0 {
			continue
		}
		for placed[free].IsValid() {
			free++
		}
		placed[free] = a
		unplaced[a]--
	}
	return placed
}

func parseAddrs(all [][]byte) []netip.Addr {
	found := make([]netip.Addr, 0, len(all))
	for _, b := range all {
		if a, ok := netip.AddrFromSlice(b); ok {
			found = append(found, a)
		}
	}
	return found
}
