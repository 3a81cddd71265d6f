package allocator

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// attachments returns the networks that a task's spec requests.
func attachments(t *swarmv1.TaskSpec, s *swarmv1.Service) []*swarmv1.NetworkAttachmentConfig {
	if len(t.GetNetworks()) > 0 {
		return t.GetNetworks()
	}
	return s.GetSpec().GetNetworks() // the deprecated field, which old clients set
}

func ingress(view *store.View) *swarmv1.Network {
	for n := range view.Networks.All() {
		if n.GetSpec().GetIngress() {
			return n
		}
	}
	return nil
}

// viaIngress reports whether a port is published on every node.
func viaIngress(p *swarmv1.PortConfig) bool { return p.GetPublishMode() == swarmv1.PortConfig_INGRESS }

// virtualIn returns where a service needs a virtual address.
func virtualIn(view *store.View, s *swarmv1.Service) ([]part, error) {
	endpoint := s.GetSpec().GetEndpoint()
	if endpoint.GetMode() == swarmv1.EndpointSpec_DNSRR {
		return nil, nil
	}
	var parts []part
	if slices.ContainsFunc(endpoint.GetPorts(), viaIngress) {
		n := ingress(view)
		if n == nil {
			return nil, fmt.Errorf("it publishes ports, and the swarm has no ingress network: create one with docker network create -d overlay --ingress")
		}
		parts = append(parts, part{network: n.GetId()})
	}
	for _, a := range attachments(s.GetSpec().GetTask(), s) {
		n := view.Networks.Find(a.GetTarget())
		if n == nil {
			return nil, fmt.Errorf("network %s is not there any more", a.GetTarget())
		}
		if swarmv1.SpansNodes(n.GetSpec()) && !hasNetwork(parts, n) {
			parts = append(parts, partsOf(n)...)
		}
	}
	// The service keeps its address in a network of an earlier spec until its last task has left that network.
	for _, v := range s.GetEndpoint().GetVirtualIps() {
		n := view.Networks.Get(v.GetNetworkId())
		if n != nil && !hasNetwork(parts, n) && hasTaskIn(view, s, n) {
			parts = append(parts, partsOf(n)...)
		}
	}
	return parts, nil
}

func hasNetwork(parts []part, n *swarmv1.Network) bool {
	return slices.ContainsFunc(parts, func(p part) bool { return p.network == n.GetId() })
}

// hasTaskIn reports whether a service has a task that requests a network. A task that has crashed counts until the
// orchestrator has replaced it, because its replacement may have the same spec.
func hasTaskIn(view *store.View, s *swarmv1.Service, n *swarmv1.Network) bool {
	requests := func(a *swarmv1.NetworkAttachmentConfig) bool { return view.Networks.Find(a.GetTarget()) == n }
	for t := range view.Tasks.ByService(s.GetId()) {
		isCurrent := !tasks.Ended(t) || t.GetDesiredState() <= swarmv1.TaskState_RUNNING
		if isCurrent && slices.ContainsFunc(t.GetSpec().GetNetworks(), requests) {
			return true
		}
	}
	return false
}

// complete reports whether a service's endpoint matches its spec.
func complete(view *store.View, s *swarmv1.Service) bool {
	spec, has := s.GetSpec().GetEndpoint(), s.GetEndpoint()
	if has.GetSpec() != spec && !proto.Equal(has.GetSpec(), spec) {
		return false
	}
	parts, err := virtualIn(view, s)
	return err == nil &&
		slices.EqualFunc(spec.GetPorts(), has.GetPorts(), satisfies) &&
		slices.EqualFunc(parts, has.GetVirtualIps(), part.has)
}

// satisfies reports whether a published port matches the requested one.
func satisfies(asked, has *swarmv1.PortConfig) bool {
	chosen := viaIngress(asked) && asked.GetPublishedPort() == 0 && has.GetPublishedPort() != 0
	return sameTarget(asked, has) && (chosen || has.GetPublishedPort() == asked.GetPublishedPort())
}

// sameTarget reports whether two ports are equal but for the published port.
func sameTarget(a, b *swarmv1.PortConfig) bool {
	return a.GetName() == b.GetName() && a.GetProtocol() == b.GetProtocol() &&
		a.GetTargetPort() == b.GetTargetPort() && a.GetPublishMode() == b.GetPublishMode()
}

// allocateService returns a service with the endpoint that its spec requests. It keeps resources
// that the service has and still needs. If the allocation fails, the service keeps all.
func (al *allocations) allocateService(tx *store.Tx, s *swarmv1.Service) (*swarmv1.Service, error) {
	had := al.committed(s)
	parts, err := virtualIn(tx.View, s)
	if err != nil {
		return nil, err
	}
	has := &service{}
	endpoint := &swarmv1.Endpoint{Spec: s.GetSpec().GetEndpoint()}
	if endpoint.Ports, err = al.publish(tx.View, s, had, has); err != nil {
		return nil, err
	}
	for _, p := range parts {
		a, err := al.virtual(tx, p, had)
		if err != nil {
			al.releaseService(has, had)
			return nil, err
		}
		a.retain()
		has.virtual = append(has.virtual, a)
		endpoint.VirtualIps = append(endpoint.VirtualIps, &swarmv1.Endpoint_VirtualIP{NetworkId: p.network, Addr: a.String()})
	}
	al.invalidateOnDiscard(tx)
	al.releaseService(had, has)
	al.services[s.GetId()] = has
	s = store.Copy(s)
	s.Endpoint = endpoint
	return s, nil
}

// committed returns the resources that the stored service has. Others are from a lost transaction,
// and are released.
func (al *allocations) committed(s *swarmv1.Service) *service {
	had, has := al.serviceOf(s), &service{}
	for _, p := range had.ports {
		if slices.ContainsFunc(s.GetEndpoint().GetPorts(), p.matches) {
			has.ports = append(has.ports, p)
		}
	}
	for _, a := range had.virtual {
		if slices.ContainsFunc(s.GetEndpoint().GetVirtualIps(), a.matches) {
			a.retain()
			has.virtual = append(has.virtual, a)
		}
	}
	al.releaseService(had, has)
	al.services[s.GetId()] = has
	return has
}

func (p port) matches(c *swarmv1.PortConfig) bool {
	return viaIngress(c) && c.GetProtocol() == p.protocol && c.GetPublishedPort() == p.number
}

func (a address) matches(v *swarmv1.Endpoint_VirtualIP) bool {
	return v.GetNetworkId() == a.in.id && v.GetAddr() == a.String()
}

// releaseService releases the resources in had, except for ports that are also in has.
func (al *allocations) releaseService(had, has *service) {
	for _, p := range had.ports {
		if !slices.Contains(has.ports, p) {
			al.ports[p.protocol].Free(uint64(p.number))
		}
	}
	for _, a := range had.virtual {
		a.release()
	}
}

// virtual returns the service's address in a part of a network: the one in had, or a new one.
func (al *allocations) virtual(tx *store.Tx, p part, had *service) (address, error) {
	n, err := al.network(tx.Networks.Get(p.network))
	if err != nil {
		return address{}, err
	}
	pools := n.v4
	if p.skep {
		pools = n.skep
	}
	for _, a := range had.virtual {
		if a.in == n && slices.Contains(pools, n.pool(a.Addr)) {
			return a, nil
		}
	}
	return al.take(tx, n, pools)
}

// network returns the allocations of a network, or an error if it has none.
func (al *allocations) network(n *swarmv1.Network) (*network, error) {
	if entry := al.networks[n.GetId()]; entry != nil {
		return entry, nil
	}
	return nil, al.notReady("network %s has no subnet yet", n)
}

// publish allocates the ports of a service: first the requested ones, then any for the rest, if
// possible the previous ones. It adds them to has.
func (al *allocations) publish(view *store.View, s *swarmv1.Service, had, has *service) ([]*swarmv1.PortConfig, error) {
	asked := s.GetSpec().GetEndpoint().GetPorts()
	ports := slices.Clone(asked)
	hold := func(p port) bool {
		if !slices.Contains(had.ports, p) && !al.ports[p.protocol].Reserve(uint64(p.number)) {
			return false
		}
		has.ports = append(has.ports, p)
		return true
	}
	for _, c := range asked {
		if p := (port{c.GetProtocol(), c.GetPublishedPort()}); viaIngress(c) && p.number != 0 && !slices.Contains(has.ports, p) && !hold(p) {
			al.releaseService(has, had)
			port := fmt.Sprintf("%d/%s", p.number, strings.ToLower(p.protocol.String()))
			return nil, extension.PortPublishedError(port, publisher(view, s, p))
		}
	}
	for i, c := range asked {
		if !viaIngress(c) || c.GetPublishedPort() != 0 {
			continue
		}
		p := port{c.GetProtocol(), previous(view, s, c)}
		if p.number == 0 || slices.Contains(has.ports, p) || !hold(p) {
			number, ok := al.ports[p.protocol].Allocate()
			if !ok {
				al.releaseService(has, had)
				return nil, exhaustedError(fmt.Sprintf("all ports from %d to %d are published: name one outside of them", firstPort, lastPort))
			}
			p.number = uint32(number)
			has.ports = append(has.ports, p)
		}
		ports[i] = proto.CloneOf(c)
		ports[i].PublishedPort = p.number
	}
	return ports, nil
}

// previous returns the published port that the same port of the tasks had before, or 0. After a failed update, only
// the tasks that it has not replaced may know it.
func previous(view *store.View, s *swarmv1.Service, c *swarmv1.PortConfig) uint32 {
	if number := publishedIn(s.GetEndpoint(), c); number != 0 {
		return number
	}
	for t := range view.Tasks.ByService(s.GetId()) {
		if number := publishedIn(t.GetEndpoint(), c); firstPort <= number && number <= lastPort {
			return number
		}
	}
	return 0
}

func publishedIn(e *swarmv1.Endpoint, c *swarmv1.PortConfig) uint32 {
	for _, p := range e.GetPorts() {
		if sameTarget(p, c) {
			return p.GetPublishedPort()
		}
	}
	return 0
}

// publisher returns the name of the service that has published a port.
func publisher(view *store.View, but *swarmv1.Service, p port) string {
	for s := range view.Services.All() {
		if s.GetId() == but.GetId() {
			continue
		}
		if slices.ContainsFunc(s.GetEndpoint().GetPorts(), p.matches) {
			return s.GetSpec().GetAnnotations().GetName()
		}
	}
	return "another name"
}

// virtualOf returns the virtual addresses of an endpoint in networks that still exist.
func (al *allocations) virtualOf(e *swarmv1.Endpoint) []address {
	var all []address
	for _, v := range e.GetVirtualIps() {
		p, err := netip.ParsePrefix(v.GetAddr())
		if n := al.networks[v.GetNetworkId()]; n != nil && err == nil && n.pool(p.Addr()) != nil {
			all = append(all, address{n, p.Addr()})
		}
	}
	return all
}
