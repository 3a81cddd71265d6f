package allocator

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"net/netip"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/allocator/ipam"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// defaultSubnet is the prefix length of new subnets if the swarm configures none.
const defaultSubnet = 24

// load derives the allocations from the store. The error lists resources with two owners; the older
// owner keeps them.
func load(view *store.View, now time.Time) (*allocations, error) {
	al := newAllocations(poolsOf(view))
	var wrong []error
	for _, n := range eldest(view.Networks.All()) {
		if err := al.readNetwork(n); err != nil {
			wrong = append(wrong, err)
		}
	}
	last := lastAddresses{}
	for s := range view.Services.All() {
		al.readService(s, last)
	}
	for n := range view.Nodes.All() {
		for _, a := range n.GetAttachments() {
			if own := al.own(a); len(own) > 0 {
				al.markIdle(n.GetId(), al.addAttachment(n.GetId(), own[0]), now)
			}
		}
	}
	for t := range view.Tasks.Unordered() {
		al.readTask(t, last)
	}
	for in, given := range last {
		in.pool(given.Addr).Resume(given.Addr)
	}
	return al, errors.Join(wrong...)
}

func poolsOf(view *store.View) ([]netip.Prefix, int) {
	c := view.Cluster()
	return ipam.ParsePools(c.GetDefaultAddressPool()), cmp.Or(int(c.GetSubnetSize()), defaultSubnet)
}

// eldest returns the objects in the order of their creation.
func eldest[T store.Object](all iter.Seq[T]) []T {
	return slices.SortedStableFunc(all, func(a, b T) int { return older(a.GetMeta().GetCreatedAt(), b.GetMeta().GetCreatedAt()) })
}

func older(a, b *timestamppb.Timestamp) int {
	return cmp.Or(cmp.Compare(a.GetSeconds(), b.GetSeconds()), cmp.Compare(a.GetNanos(), b.GetNanos()))
}

func (al *allocations) readNetwork(n *swarmv1.Network) error {
	if !allocated(n) || !swarmv1.SpansNodes(n.GetSpec()) {
		return nil
	}
	vnis, err := parseVNIs(n.GetDriverState().GetOptions()[swarmv1.OptionVNIs])
	if err == nil {
		var entry *network
		entry, err = al.register(n, proto.CloneOf(n.GetIpam()).GetConfigs(), vnis)
		if err == nil {
			al.space.Resume(entry.subnets[0])
			al.vnis.Resume(entry.vnis[0])
			if subnet := extension.SkepSubnet(n); subnet != "" {
				err = al.addSkepSubnet(entry, subnet)
			}
		}
		if err == nil {
			return nil
		}
	}
	return fmt.Errorf("network %s: %w", n.GetSpec().GetAnnotations().GetName(), err)
}

func (al *allocations) readService(s *swarmv1.Service, last lastAddresses) {
	has := &service{virtual: al.shareVirtual(s.GetEndpoint())}
	for _, c := range s.GetEndpoint().GetPorts() {
		if p := (port{c.GetProtocol(), c.GetPublishedPort()}); viaIngress(c) && al.ports[p.protocol].Reserve(uint64(p.number)) {
			has.ports = append(has.ports, p)
			al.ports[p.protocol].Resume(uint64(p.number))
		}
	}
	for _, a := range has.virtual {
		last.record(a, s.GetMeta().GetCreatedAt())
	}
	al.services[s.GetId()] = has
}

// shareVirtual adds a user of an endpoint's virtual addresses.
func (al *allocations) shareVirtual(e *swarmv1.Endpoint) []address {
	all := al.virtualOf(e)
	for _, a := range all {
		if a.in.virtual[a.Addr] == 0 {
			a.in.hold(a.Addr)
		}
		a.retain()
	}
	return all
}

func (al *allocations) readTask(t *swarmv1.Task, last lastAddresses) {
	if len(t.GetNetworks()) == 0 {
		return
	}
	fixed := hasFixedAddresses(t)
	for _, n := range t.GetNetworks() {
		for _, a := range al.parse(n) {
			if fixed {
				a.in.pool(a.Addr).Spare(a.Addr)
			} else {
				last.record(a, t.GetMeta().GetCreatedAt())
			}
		}
	}
	if tasks.Ended(t) {
		return
	}
	l := &lease{node: t.GetNodeId()}
	for _, n := range t.GetNetworks() {
		l.own = append(l.own, al.own(n)...)
	}
	if len(l.own) == 0 {
		return
	}
	for in := range l.networks {
		if s := al.nodes[l.node][in.id]; s != nil {
			s.tasks++
			l.attached = append(l.attached, in)
		}
	}
	l.virtual = al.shareVirtual(t.GetEndpoint())
	al.leases[t.GetId()] = l
}

// hasFixedAddresses reports whether a task has requested its addresses, as for docker run --ip.
func hasFixedAddresses(t *swarmv1.Task) bool {
	return slices.ContainsFunc(t.GetSpec().GetNetworks(), func(c *swarmv1.NetworkAttachmentConfig) bool {
		return len(requestedBy(t, c)) > 0
	})
}

// own allocates the addresses of an attachment, and returns those that were free.
func (al *allocations) own(a *swarmv1.NetworkAttachment) []address {
	return slices.DeleteFunc(al.parse(a), func(a address) bool { return !a.in.hold(a.Addr) })
}

// parse returns the addresses of an attachment, or none if its network was deleted.
func (al *allocations) parse(a *swarmv1.NetworkAttachment) []address {
	var all []address
	n := al.networks[a.GetNetwork().GetId()]
	for _, text := range a.GetAddresses() {
		if addr, err := parseAddress(text); n != nil && err == nil && n.pool(addr) != nil {
			all = append(all, address{n, addr})
		}
	}
	return all
}

// lastAddresses has the address that was allocated last in each network; new allocations continue after
// it.
type lastAddresses map[*network]given

type given struct {
	netip.Addr
	at *timestamppb.Timestamp
}

func (l lastAddresses) record(a address, at *timestamppb.Timestamp) {
	if g, ok := l[a.in]; a.Is4() && (!ok || older(g.at, at) <= 0) {
		l[a.in] = given{a.Addr, at}
	}
}
