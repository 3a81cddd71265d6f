package networkdb

import (
	"maps"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// replica is what a node knows about its networks, as a simple reference implementation.
type replica map[string]*networkCopy

type networkCopy struct {
	version  uint64 // 0 while it is incomplete
	settings *skepv1.NetworkSettings
	items    map[string]proto.Message
}

func (l replica) take(m *skepv1.FollowResponse) {
	for _, id := range m.GetLeft() {
		delete(l, id)
	}
	for _, u := range m.GetNetworks() {
		if u.GetComplete() {
			l[u.GetId()] = &networkCopy{items: map[string]proto.Message{}}
		}
		p := l[u.GetId()]
		if u.GetSettings() != nil {
			p.settings = u.GetSettings()
		}
		for _, m := range slices.Concat(u.GetMembers(), u.GetChangedMembers()) { // short forms stay as they are
			p.items[m.GetId()] = m
		}
		for _, s := range u.GetServices() {
			p.items[s.GetId()] = s
		}
		for _, h := range u.GetHosts() {
			p.items[h.GetId()] = h
		}
		for _, id := range u.GetGone() {
			delete(p.items, id)
		}
		if u.GetVersion() != 0 {
			p.version = u.GetVersion()
		}
	}
}

func (l replica) versions() map[string]uint64 {
	versions := map[string]uint64{}
	for id, p := range l {
		versions[id] = p.version
	}
	return versions
}

func (l replica) clone() replica {
	c := replica{}
	for id, p := range l {
		c[id] = &networkCopy{p.version, p.settings, maps.Clone(p.items)}
	}
	return c
}

// catchUp applies everything that a new stream would send, in messages of about limit bytes.
func (l replica) catchUp(b *networkState, node string, limit int) replica {
	for _, m := range messages(b, node, l.versions(), limit) {
		l.take(m)
	}
	return l
}

// messages returns the messages for a node, encoded and decoded.
func messages(b *networkState, node string, told map[string]uint64, limit int) []*skepv1.FollowResponse {
	updates, left := b.diff(node, told, false)
	var all []*skepv1.FollowResponse
	for m := range new(packer).pack(updates, left, limit) {
		encoded, err := proto.Marshal(m)
		if err != nil {
			panic(err)
		}
		decoded := &skepv1.FollowResponse{}
		if err := proto.Unmarshal(encoded, decoded); err != nil {
			panic(err)
		}
		all = append(all, decoded)
	}
	return all
}

func (l replica) same(o replica) bool {
	return maps.EqualFunc(l, o, func(a, b *networkCopy) bool {
		return a.version != 0 && b.version != 0 && proto.Equal(a.settings, b.settings) && maps.EqualFunc(a.items, b.items, proto.Equal)
	})
}

// Constructors for test objects.

func overlay(id string, change ...func(*swarmv1.Network)) *swarmv1.Network {
	n := &swarmv1.Network{
		Id: id, Spec: &swarmv1.NetworkSpec{Annotations: &swarmv1.Annotations{Name: id + "-name"}, Ingress: id == "ingress"},
		DriverState: &swarmv1.Driver{Name: "overlay", Options: map[string]string{swarmv1.OptionVNIs: "4097,4098"}},
		Ipam:        &swarmv1.IPAMOptions{Configs: []*swarmv1.IPAMConfig{{Subnet: "10.0.1.0/24"}}},
	}
	for _, c := range change {
		c(n)
	}
	return n
}

func attached(address string, networks ...string) []*swarmv1.NetworkAttachment {
	var all []*swarmv1.NetworkAttachment
	for _, id := range networks {
		n := &swarmv1.Network{Id: id, Spec: &swarmv1.NetworkSpec{Ingress: id == "ingress"}}
		all = append(all, &swarmv1.NetworkAttachment{Network: n, Addresses: []string{address}, Aliases: []string{"also"}})
	}
	return all
}

func task(id, node string, state swarmv1.TaskState, networks ...string) *swarmv1.Task {
	return &swarmv1.Task{
		Id: id, NodeId: node, ServiceId: "web", Slot: 1, ServiceAnnotations: &swarmv1.Annotations{Name: "web"},
		DesiredState: swarmv1.TaskState_RUNNING, Status: &swarmv1.TaskStatus{State: state}, Networks: attached("10.0.1.7/24", networks...),
	}
}

func node(id string, networks ...string) *swarmv1.Node {
	return &swarmv1.Node{
		Id: id, Description: &swarmv1.NodeDescription{Hostname: id + "-host"}, Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY},
		Attachments: attached("10.0.1.3/24", networks...),
	}
}

func service(id string, networks ...string) *swarmv1.Service {
	s := &swarmv1.Service{
		Id: id,
		Spec: &swarmv1.ServiceSpec{
			Annotations: &swarmv1.Annotations{Name: id + "-name", Labels: map[string]string{skeplabel.Ingress: "local"}},
			Task:        &swarmv1.TaskSpec{},
		},
		Endpoint: &swarmv1.Endpoint{Ports: []*swarmv1.PortConfig{
			{Protocol: swarmv1.PortConfig_UDP, PublishedPort: 8080, TargetPort: 80},
			{PublishedPort: 9090, TargetPort: 90, PublishMode: swarmv1.PortConfig_HOST},
		}},
	}
	for _, n := range networks {
		s.Spec.Task.Networks = append(s.Spec.Task.Networks, &swarmv1.NetworkAttachmentConfig{Target: n, Aliases: []string{"also"}})
		s.Endpoint.VirtualIps = append(s.Endpoint.VirtualIps, &swarmv1.Endpoint_VirtualIP{NetworkId: n, Addr: "10.0.1.2/24"})
	}
	return s
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
