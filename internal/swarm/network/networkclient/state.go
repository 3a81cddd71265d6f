package networkclient

import (
	"maps"
	"slices"

	skepv1 "github.com/skep/skep/api/skep/v1"
)

// Network is the state of a network as this node knows it.
type Network struct {
	Version  uint64
	Settings *skepv1.NetworkSettings // nil before the first snapshot is complete
	Members  map[string]*skepv1.Member
	Services map[string]*skepv1.Balanced
	Hosts    map[string]*skepv1.Host
	incoming *Network       // a new snapshot that is not complete yet
	previous *skepv1.Member // the last entry of members in the response that is being applied
}

// State is this node's networks by ID.
type State map[string]*Network

// apply applies a message from a manager, and returns the IDs of the networks that have
// changed.
func (s State) apply(r *skepv1.FollowResponse) []string {
	changed := map[string]bool{}
	for _, id := range r.GetLeft() {
		if s[id] != nil {
			delete(s, id)
			changed[id] = true
		}
	}
	for _, u := range r.GetNetworks() {
		n := s[u.GetId()]
		if n == nil {
			n = &Network{}
			s[u.GetId()] = n
		}
		n.expandMembers(u)
		s.expandHosts(u)
		if n.apply(u) {
			changed[u.GetId()] = true
		}
	}
	return slices.Collect(maps.Keys(changed))
}

// apply applies an update, and reports whether the network has changed. A snapshot that comes
// in several messages takes effect with the last one: until then, the previous state stays in
// use.
func (n *Network) apply(u *skepv1.NetworkUpdate) bool {
	if u.GetComplete() {
		n.incoming = &Network{
			Settings: n.Settings, Members: map[string]*skepv1.Member{}, Services: map[string]*skepv1.Balanced{}, Hosts: map[string]*skepv1.Host{},
		}
	}
	if n.incoming == nil {
		if n.Version == 0 {
			return false // a change without its snapshot
		}
		n.update(u)
		return true
	}
	n.incoming.update(u)
	if u.GetVersion() == 0 {
		return false
	}
	*n = *n.incoming
	return true
}

func (n *Network) update(u *skepv1.NetworkUpdate) {
	if u.GetVersion() != 0 {
		n.Version = u.GetVersion()
	}
	if u.GetSettings() != nil {
		n.Settings = u.GetSettings()
	}
	for _, id := range u.GetGone() {
		delete(n.Members, id)
		delete(n.Services, id)
		delete(n.Hosts, id)
	}
	for _, m := range u.GetMembers() {
		n.Members[m.GetId()] = m
	}
	for _, b := range u.GetServices() {
		n.Services[b.GetId()] = b
	}
	for _, h := range u.GetHosts() {
		n.Hosts[h.GetId()] = h
	}
}

// versions returns the known version of each network, for a manager. It is 0, which requests a
// snapshot, where one was interrupted.
func (s State) versions() map[string]uint64 {
	all := make(map[string]uint64, len(s))
	for id, n := range s {
		if all[id] = n.Version; n.incoming != nil {
			all[id] = 0
		}
	}
	return all
}

// complete reports whether no snapshot is incomplete.
func (s State) complete() bool {
	for _, n := range s {
		if n.incoming != nil {
			return false
		}
	}
	return true
}
