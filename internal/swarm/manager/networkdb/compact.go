package networkdb

import (
	"bytes"
	"slices"
	"strings"

	skepv1 "github.com/skep/skep/api/skep/v1"
)

// shortForms are encodings of an entry that leave out what a node knows already. Those that do not apply are empty.
type shortForms struct {
	// asSibling may follow any member with the same service. That has the fields that asSibling leaves out.
	asSibling, service string
	// asChange is for nodes that have the version since. The member has had its service, node, name and addresses
	// from then on.
	asChange, name string
	addresses      [][]byte
	since          uint64
	// asIngressHost is for nodes that know this host from the ingress network.
	asIngressHost string
}

// shorten sets the short forms of a member, and modifies m. old is the member's previous entry, or nil.
func (e *entry) shorten(m *skepv1.Member, old *entry) {
	serviceName, rest, _ := strings.Cut(m.GetName(), ".")
	e.service = m.GetServiceId() + "." + serviceName + "." + m.GetStack()
	e.name, e.addresses, e.since = m.GetName(), m.GetAddresses(), e.version
	m.ServiceId, m.Stack, m.Name = "", "", ""
	if place, ok := strings.CutSuffix(rest, "."+e.id); ok && place != "" {
		m.Place = place
		e.asSibling = encode(&skepv1.NetworkUpdate{Members: []*skepv1.Member{m}})
	}
	sameName := old.exists() && old.service == e.service && old.name == e.name
	if sameName && old.node == e.node && slices.EqualFunc(old.addresses, e.addresses, bytes.Equal) {
		m.Place, m.NodeId, m.Addresses = "", "", nil
		e.asChange, e.since = encode(&skepv1.NetworkUpdate{ChangedMembers: []*skepv1.Member{m}}), old.since
	}
}

// compact returns the shortest forms of entries for a node that has a version of their network, or 0 for none. ingress
// has the entries of the ingress network if the node gets that first. It overwrites the slice.
func compact(entries []*entry, version uint64, ingress map[string]*entry) []string {
	wires := make([]string, 0, len(entries))
	added := entries[:0]
	for _, e := range entries {
		switch {
		case e.asChange != "" && e.since <= version:
			wires = append(wires, e.asChange)
		case e.asIngressHost != "" && ingress[e.id].exists() && ingress[e.id] != e:
			wires = append(wires, e.asIngressHost)
		default:
			added = append(added, e)
		}
	}
	slices.SortFunc(added, func(a, b *entry) int { return strings.Compare(a.service, b.service) })
	for i, e := range added {
		if i > 0 && e.asSibling != "" && e.service == added[i-1].service {
			wires = append(wires, e.asSibling)
		} else {
			wires = append(wires, e.wire)
		}
	}
	return wires
}
