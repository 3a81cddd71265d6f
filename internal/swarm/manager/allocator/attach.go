package allocator

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// attach allocates everything that a task needs on its node, or nothing.
func (al *allocations) attach(tx *store.Tx, t *swarmv1.Task, now time.Time) error {
	// It may have a lease from a transaction that was lost.
	al.release(t.GetId(), now)
	s := tx.Services.Get(t.GetServiceId())
	if s == nil && t.GetServiceId() != "" {
		return fmt.Errorf("its service has been removed")
	}
	s, err := al.ensureService(tx, t, s)
	if err != nil {
		return err
	}
	// The task gets ports that the service has now, so it needs their addresses, even if it has an earlier spec.
	annotations := skeplabel.InheritPublish(t.GetServiceAnnotations(), s.GetSpec().GetAnnotations())
	isInherited := annotations != t.GetServiceAnnotations()
	if isInherited && !extension.CapabilitiesOf(tx.Nodes.Get(t.GetNodeId()).GetDescription()).Skep {
		return fmt.Errorf("node %s does not support the label %s of its service", t.GetNodeId(), skeplabel.Publish)
	}
	if err := al.detachLost(tx, t, now); err != nil {
		return err
	}
	l := &lease{node: t.GetNodeId()}
	endpoint := endpointFor(t, s)
	networks, err := al.attachNetworks(tx, t, s, endpoint, l)
	if err == nil && len(l.own) > 0 {
		err = al.attachNode(tx, l)
	}
	if err != nil {
		for _, a := range l.own {
			a.free()
		}
		return err
	}
	t.Networks, t.ServiceAnnotations, t.Endpoint = networks, annotations, endpoint
	if len(l.own) > 0 {
		l.virtual = al.serviceOf(s).virtual
		for _, a := range l.virtual {
			a.retain()
		}
		al.leases[t.GetId()] = l
	}
	return nil
}

// endpointFor returns the endpoint of a task. One with an earlier spec, as in a paused update, keeps the ports on which
// its program listens. Of its ingress ports it gets those that the service still has, by their number or their target.
func endpointFor(t *swarmv1.Task, s *swarmv1.Service) *swarmv1.Endpoint {
	allocated, asked := s.GetEndpoint(), t.GetEndpoint().GetSpec()
	if allocated == nil {
		return t.GetEndpoint()
	}
	if asked == allocated.GetSpec() || proto.Equal(asked, allocated.GetSpec()) {
		return allocated
	}
	own := &swarmv1.Endpoint{Spec: asked, VirtualIps: allocated.GetVirtualIps()}
	for _, p := range asked.GetPorts() {
		isHeld := slices.ContainsFunc(allocated.GetPorts(), port{p.GetProtocol(), p.GetPublishedPort()}.matches)
		i := slices.IndexFunc(allocated.GetPorts(), func(q *swarmv1.PortConfig) bool { return sameTarget(p, q) })
		switch {
		case !viaIngress(p), isHeld:
			own.Ports = append(own.Ports, p)
		case i >= 0:
			own.Ports = append(own.Ports, allocated.GetPorts()[i])
		}
	}
	return own
}

// inlineSize is the size in bytes up to which objects are completed in the transactions of Attach,
// so that a task doesn't have to wait for the allocator's own.
const inlineSize = 64 << 10

// ensureService returns the service of a task, or an error if the task has to wait: its networks
// need subnets, and the service needs an endpoint. Each version of a service is checked once, not
// for each of its tasks.
func (al *allocations) ensureService(tx *store.Tx, t *swarmv1.Task, s *swarmv1.Service) (*swarmv1.Service, error) {
	for _, a := range attachments(t.GetSpec(), s) {
		if err := al.ensureNetwork(tx, tx.Networks.Find(a.GetTarget())); err != nil {
			return nil, err
		}
	}
	if s == nil || al.serviceOf(s).checked == s {
		return s, nil
	}
	if !complete(tx.View, s) {
		if err := al.ensureNetwork(tx, ingress(tx.View)); err != nil {
			return nil, err
		}
		if s.SizeVT() > inlineSize {
			return nil, al.notReady("service %s has no addresses yet", s)
		}
		with, err := al.allocateService(tx, s)
		if err != nil {
			return nil, fmt.Errorf("service %s has no addresses yet: %w", s.GetSpec().GetAnnotations().GetName(), err)
		}
		if err := tx.Update(with); err != nil {
			return nil, err
		}
		s = with
	}
	al.serviceOf(s).checked = s
	return s, nil
}

// ensureNetwork allocates a network's subnets if it has none. Missing or large networks are
// skipped, and reported when they are used.
func (al *allocations) ensureNetwork(tx *store.Tx, n *swarmv1.Network) error {
	if n == nil || allocated(n) || n.SizeVT() > inlineSize {
		return nil
	}
	with, err := al.allocateNetwork(tx.View, n)
	if err != nil {
		return fmt.Errorf("network %s has no subnet: %w", n.GetSpec().GetAnnotations().GetName(), err)
	}
	return tx.Update(with)
}

// notReady returns an error for an object that is not allocated yet, with the reason if it is
// known.
func (al *allocations) notReady(format string, o store.Object) error {
	err := fmt.Errorf(format, store.Annotations(o).GetName())
	if why := al.failures[o.GetId()]; why != nil {
		err = fmt.Errorf("%w: %w", err, why)
	}
	return err
}

func (al *allocations) serviceOf(s *swarmv1.Service) *service {
	has := al.services[s.GetId()]
	if has == nil {
		has = &service{}
		if s != nil {
			al.services[s.GetId()] = has
		}
	}
	return has
}

// attachNetworks allocates a task's own addresses, and adds them to l.
func (al *allocations) attachNetworks(
	tx *store.Tx, t *swarmv1.Task, s *swarmv1.Service, endpoint *swarmv1.Endpoint, l *lease,
) ([]*swarmv1.NetworkAttachment, error) {
	var joined []*swarmv1.NetworkAttachment
	if slices.ContainsFunc(endpoint.GetPorts(), viaIngress) {
		if al.ingress == nil {
			return nil, fmt.Errorf("the ingress network is not there any more")
		}
		a, err := al.allocateAddresses(tx, tx.Networks.Get(al.ingress.id), nil, l)
		if err != nil {
			return nil, err
		}
		joined = append(joined, a)
	}
	for _, c := range attachments(t.GetSpec(), s) {
		n := tx.Networks.Find(c.GetTarget())
		if n == nil {
			return nil, fmt.Errorf("network %s is not there any more", c.GetTarget())
		}
		if slices.ContainsFunc(joined, func(a *swarmv1.NetworkAttachment) bool { return a.GetNetwork() == n }) {
			continue
		}
		a, err := al.allocateAddresses(tx, n, requestedBy(t, c), l)
		if err != nil {
			return nil, err
		}
		a.Aliases, a.DriverAttachmentOpts = c.GetAliases(), c.GetDriverAttachmentOpts()
		joined = append(joined, a)
	}
	return joined, nil
}

// allocateAddresses allocates one address for each address family of the network: the requested
// ones, else any.
func (al *allocations) allocateAddresses(tx *store.Tx, n *swarmv1.Network, requested []string, l *lease) (*swarmv1.NetworkAttachment, error) {
	joined := &swarmv1.NetworkAttachment{Network: n}
	node := tx.Nodes.Get(l.node)
	if !swarmv1.SpansNodes(n.GetSpec()) {
		if !allocated(n) {
			return nil, al.notReady("network %s is not ready yet", n)
		}
		return joined, nil
	}
	in, err := al.network(n)
	if err != nil {
		return nil, err
	}
	add := func(a address) {
		l.own = append(l.own, a)
		joined.Addresses = append(joined.Addresses, a.String())
	}
	var has4, has6 bool
	for _, text := range requested {
		a, err := parseAddress(text)
		if err != nil {
			return nil, fmt.Errorf("address %q: %w", text, err)
		}
		if in.pool(a) == nil {
			return nil, fmt.Errorf("address %s is not in a subnet of network %s", a, in.name)
		}
		if in.pool(a).IsBroadcast(a) {
			return nil, fmt.Errorf("address %s is the broadcast address of network %s", a, in.name)
		}
		if !in.hold(a) {
			return nil, extension.AddressTakenError(a.String(), in.name)
		}
		in.pool(a).Spare(a) // its container releases it at each restart, and needs it again
		add(address{in, a})
		has4, has6 = has4 || a.Is4(), has6 || a.Is6()
	}
	v4, v6 := in.poolsFor(node)
	if !has4 {
		a, err := al.take(tx, in, v4)
		if err != nil {
			return nil, err
		}
		add(a)
	}
	if !has6 && len(v6) > 0 {
		a, err := in.take(v6)
		if err != nil {
			return nil, err
		}
		add(a)
	}
	return joined, nil
}

// parseAddress parses an address with or without a prefix length.
func parseAddress(s string) (netip.Addr, error) {
	if p, err := netip.ParsePrefix(s); err == nil {
		return p.Addr().Unmap(), nil
	}
	a, err := netip.ParseAddr(s)
	return a.Unmap(), err
}

// release releases everything that a task has, if anything.
func (al *allocations) release(task string, now time.Time) {
	l := al.leases[task]
	if l == nil {
		return
	}
	delete(al.leases, task)
	al.releaseNetworks(l, now)
	for _, a := range l.own {
		a.free()
	}
	for _, a := range l.virtual {
		a.release()
	}
}
