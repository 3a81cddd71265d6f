package networkdb

import (
	"cmp"
	"encoding/base64"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/servicename"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/model/template"
)

// endpoint is a task or a node in one network.
type endpoint struct {
	network   string
	addresses [][]byte
	aliases   []string
	ingress   bool
}

// endpointsOf returns the attachments that have an address. Networks that don't span nodes have
// none.
func endpointsOf(attachments []*swarmv1.NetworkAttachment) []endpoint {
	var spots []endpoint
	for _, a := range attachments {
		if addresses := bytesOf(a.GetAddresses()...); len(addresses) > 0 {
			n := a.GetNetwork()
			spots = append(spots, endpoint{n.GetId(), addresses, a.GetAliases(), n.GetSpec().GetIngress()})
		}
	}
	return spots
}

// taskEndpoints returns nothing for a task that is not on a node yet, or has ended.
func taskEndpoints(t *swarmv1.Task) []endpoint {
	if !tasks.Occupies(t) {
		return nil
	}
	return endpointsOf(t.GetNetworks())
}

func nodeEndpoints(n *swarmv1.Node) []endpoint {
	attachments := n.GetAttachments()
	if old := n.GetAttachment(); old != nil {
		attachments = append(slices.Clip(attachments), old)
	}
	return endpointsOf(attachments)
}

// bytesOf parses addresses, with or without a prefix length, and skips invalid ones.
func bytesOf(addresses ...string) [][]byte {
	var all [][]byte
	for _, s := range addresses {
		bare, _, _ := strings.Cut(s, "/")
		if a, err := netip.ParseAddr(bare); err == nil {
			all = append(all, a.Unmap().AsSlice())
		}
	}
	return all
}

// memberOf returns a task as a member of a network. on is its node, or nil if that is unknown.
func memberOf(t *swarmv1.Task, at endpoint, on *swarmv1.Node) *skepv1.Member {
	m := &skepv1.Member{
		Id: t.GetId(), ServiceId: t.GetServiceId(), NodeId: t.GetNodeId(), Name: nameOf(t),
		Addresses: at.addresses, Aliases: at.aliases,
	}
	if t.GetSpec().GetAttachment() == nil { // otherwise the aliases are in the service
		m.Aliases = hostnamesOf(t, on)
		m.Stack = t.GetServiceAnnotations().GetLabels()[swarmv1.LabelStack]
		m.ResolvesToSelf = skeplabel.IsCompose(t.GetServiceAnnotations())
	}
	switch {
	case !reachable(on):
		m.Lost, m.Silent = true, on != nil && tasks.Running(t) && tasks.Kept(t)
	case acceptsConnections(t):
		m.State, m.Closed = skepv1.Member_READY, extension.ReadinessOf(t.GetStatus()) == extension.Awaited
	default:
		m.Starting = tasks.Wanted(t) && t.GetDesiredState() > swarmv1.TaskState_READY
	}
	return m
}

const (
	// shortID is the length of a container's ID when it is used as a hostname.
	shortID = 12
	// maxHostname is the limit of Linux.
	maxHostname = 64
)

// hostnamesOf returns the hostnames that a task's container has inside: programs advertise them to
// each other. A container without a configured hostname uses its short ID.
func hostnamesOf(t *swarmv1.Task, on *swarmv1.Node) (all []string) {
	if name := template.Hostname(t, on.GetDescription()); name != "" && len(name) <= maxHostname {
		all = append(all, name)
	}
	// The node reports the ID. Anything but hexadecimal digits could be a name that is in use elsewhere.
	id := t.GetStatus().GetContainer().GetContainerId()
	if len(id) >= shortID && strings.Trim(id[:shortID], "0123456789abcdef") == "" {
		all = append(all, id[:shortID])
	}
	return all
}

func nameOf(t *swarmv1.Task) string {
	if a := t.GetSpec().GetAttachment(); a != nil {
		return cmp.Or(t.GetAnnotations().GetName(), a.GetContainerId(), t.GetId())
	}
	return swarmv1.TaskName(t)
}

// acceptsConnections reports whether a task is ready. A manually attached container always is,
// because its state is not reported.
func acceptsConnections(t *swarmv1.Task) bool {
	if t.GetSpec().GetAttachment() != nil {
		return !tasks.Ended(t)
	}
	return t.GetStatus().GetState() == swarmv1.TaskState_RUNNING && tasks.Kept(t)
}

// reachable reports whether a node is not known to be down. A new leader doesn't know the state of
// nodes yet and must not interrupt traffic.
func reachable(n *swarmv1.Node) bool {
	return n != nil && n.GetStatus().GetState() != swarmv1.NodeStatus_DOWN
}

func hostOf(n *swarmv1.Node, network string) *skepv1.Host {
	h := &skepv1.Host{Id: n.GetId(), Name: n.GetDescription().GetHostname()}
	for _, at := range nodeEndpoints(n) {
		if at.network == network {
			h.Address = at.addresses[0]
			break
		}
	}
	can := extension.CapabilitiesOf(n.GetDescription())
	h.Tunnel, h.Key, h.OtherKey = tunnelOf(can.TunnelAddress), keyOf(can.Key), keyOf(can.OtherKey)
	h.AnswersProbes = can.Networks && reachable(n)
	return h
}

// tunnelOf returns nil if text is not the address of one other machine. Nodes would send the packets
// for such an address to themselves, or to a whole network.
func tunnelOf(text string) []byte {
	bare, _, _ := strings.Cut(text, "/")
	a, _ := netip.ParseAddr(bare)
	if a = a.Unmap(); !a.IsGlobalUnicast() && !a.IsLinkLocalUnicast() {
		return nil
	}
	return a.AsSlice()
}

// keyOf returns nil if text is not a valid key.
func keyOf(text string) []byte {
	key, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(key) != 32 {
		return nil
	}
	return key
}

// attachmentsOf returns the network attachments that a service's spec requests.
func attachmentsOf(s *swarmv1.Service) []*swarmv1.NetworkAttachmentConfig {
	if all := s.GetSpec().GetTask().GetNetworks(); len(all) > 0 {
		return all
	}
	return s.GetSpec().GetNetworks() // the deprecated field, which old clients set
}

func balancedOf(s *swarmv1.Service, in *network, aliases []string) *skepv1.Balanced {
	ingress := in.object.GetSpec().GetIngress()
	// While tasks move from engines to skep, a service has a virtual IP in each part of the network.
	subnet, err := netip.ParsePrefix(extension.SkepSubnet(in.object))
	reachable := func(v *swarmv1.Endpoint_VirtualIP) bool {
		p, _ := netip.ParsePrefix(v.GetAddr())
		return err != nil || subnet.Contains(p.Addr())
	}
	b := &skepv1.Balanced{Id: s.GetId(), Name: s.GetSpec().GetAnnotations().GetName(), Aliases: aliases}
	labels := s.GetSpec().GetAnnotations().GetLabels()
	b.Drain, b.Polled = new(labels[skeplabel.Drain]), skeplabel.IsPolled(labels)
	if s.GetSpec().GetEndpoint().GetMode() != swarmv1.EndpointSpec_DNSRR {
		for _, v := range s.GetEndpoint().GetVirtualIps() {
			if v.GetNetworkId() == in.id && reachable(v) {
				b.Addresses = append(b.Addresses, bytesOf(v.GetAddr())...)
			}
		}
	}
	if !ingress {
		b.Stack, b.ReservedNames = labels[swarmv1.LabelStack], servicename.Reserved(s.GetSpec())
		b.Created = s.GetMeta().GetCreatedAt().AsTime().UnixNano()
		return b
	}
	b.Way = string(skeplabel.IngressOf(s.GetSpec().GetAnnotations()))
	b.Ports, b.BoundPorts = ingressPortsOf(s)
	return b
}

// ingressPortsOf returns the ports that a service publishes on all addresses, and those that are bound to some.
func ingressPortsOf(s *swarmv1.Service) (open, bound []*skepv1.Published) {
	bindings, err := skeplabel.PublishOf(s.GetSpec().GetAnnotations())
	if err != nil {
		return nil, nil // it is unknown which ports may be open
	}
	for _, p := range s.GetEndpoint().GetPorts() {
		if p.GetPublishMode() != swarmv1.PortConfig_INGRESS || isWithdrawn(s, p) {
			continue
		}
		port := &skepv1.Published{
			Protocol:  strings.ToLower(p.GetProtocol().String()),
			Published: p.GetPublishedPort(), Target: p.GetTargetPort(),
		}
		for _, a := range bindings.Addresses(p) {
			port.Addresses = append(port.Addresses, a.AsSlice())
		}
		if port.Addresses == nil {
			open = append(open, port)
		} else {
			bound = append(bound, port)
		}
	}
	return open, bound
}

// isWithdrawn reports whether an update has removed a port that the allocator has not released yet. The same
// update has removed its entries from the label skep.publish.
func isWithdrawn(s *swarmv1.Service, p *swarmv1.PortConfig) bool {
	allocated, wanted := s.GetEndpoint().GetSpec(), s.GetSpec().GetEndpoint()
	same := func(q *swarmv1.PortConfig) bool {
		return q.GetProtocol() == p.GetProtocol() && q.GetPublishedPort() == p.GetPublishedPort()
	}
	return allocated != wanted &&
		slices.ContainsFunc(allocated.GetPorts(), same) && !slices.ContainsFunc(wanted.GetPorts(), same)
}

// allocated reports whether a network spans nodes and has its subnet and driver state.
func allocated(n *swarmv1.Network) bool {
	return n != nil && swarmv1.SpansNodes(n.GetSpec()) && n.GetDriverState().GetName() != ""
}

func settingsOf(n *swarmv1.Network) *skepv1.NetworkSettings {
	s := &skepv1.NetworkSettings{
		Name: n.GetSpec().GetAnnotations().GetName(), Ingress: n.GetSpec().GetIngress(), Internal: n.GetSpec().GetInternal(),
		Options: n.GetDriverState().GetOptions(), Stack: n.GetSpec().GetAnnotations().GetLabels()[swarmv1.LabelStack],
	}
	for _, c := range n.GetIpam().GetConfigs() {
		s.Subnets = append(s.Subnets, c.GetSubnet())
	}
	first, _, _ := strings.Cut(s.GetOptions()[swarmv1.OptionVNIs], ",")
	if vni, err := strconv.ParseUint(strings.TrimSpace(first), 10, 24); err == nil {
		s.Vni = uint32(vni)
	}
	return s
}
