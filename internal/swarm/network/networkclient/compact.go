package networkclient

import (
	"strings"

	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
)

// expandMembers restores the fields that the manager has left out of the members of an update.
func (n *Network) expandMembers(u *skepv1.NetworkUpdate) {
	for _, m := range u.GetMembers() {
		if m.GetPlace() != "" {
			service, _, _ := strings.Cut(n.previous.GetName(), ".")
			m.Name, m.Place = service+"."+m.GetPlace()+"."+m.GetId(), ""
			m.ServiceId, m.Stack = n.previous.GetServiceId(), n.previous.GetStack()
		}
		n.previous = m
	}
	for _, m := range u.GetChangedMembers() {
		old := n.Members[m.GetId()]
		m.ServiceId, m.Stack = old.GetServiceId(), old.GetStack()
		m.NodeId, m.Name, m.Addresses = old.GetNodeId(), old.GetName(), old.GetAddresses()
		u.Members = append(u.Members, m)
	}
}

// expandHosts adds the hosts that an update takes from the ingress network.
func (s State) expandHosts(u *skepv1.NetworkUpdate) {
	for _, n := range s {
		if !n.Settings.GetIngress() {
			continue
		}
		for _, id := range u.GetIngressHosts() {
			if h := proto.CloneOf(n.Hosts[id]); h != nil {
				h.Address = nil
				u.Hosts = append(u.Hosts, h)
			}
		}
	}
}
