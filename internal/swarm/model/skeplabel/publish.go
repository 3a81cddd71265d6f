package skeplabel

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"unicode"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// maxBindings limits the sockets that one service opens on each node.
const maxBindings = 4096

// Binding is an entry of Publish: an address on which a published port is reachable.
type Binding struct {
	Addr     netip.AddrPort // with the published port
	Protocol swarmv1.PortConfig_Protocol
}

// String returns the entry as the label has it.
func (b Binding) String() string { return b.Addr.String() + "/" + strings.ToLower(b.Protocol.String()) }

func (b Binding) matches(p *swarmv1.PortConfig) bool {
	return b.Protocol == p.GetProtocol() && uint32(b.Addr.Port()) == p.GetPublishedPort()
}

// Bindings is the value of Publish, sorted and without duplicates.
type Bindings []Binding

// Addresses returns the addresses to which a port is bound, or nil if it is published on all.
func (all Bindings) Addresses(p *swarmv1.PortConfig) []netip.Addr {
	var addresses []netip.Addr
	for _, b := range all {
		if b.matches(p) {
			addresses = append(addresses, b.Addr.Addr())
		}
	}
	return addresses
}

// HasPublish reports whether a service has the label Publish, valid or not.
func HasPublish(service *swarmv1.Annotations) bool {
	_, ok := service.GetLabels()[Publish]
	return ok
}

// PublishOf returns the bindings of a service, or nil without the label. An invalid value is an error, unlike
// those of other labels: callers must then keep all ports of the service closed.
func PublishOf(service *swarmv1.Annotations) (Bindings, error) {
	if !HasPublish(service) {
		return nil, nil
	}
	all, err := ParsePublish(service.GetLabels()[Publish])
	if err != nil {
		return nil, fmt.Errorf("label %s: %w", Publish, err)
	}
	return all, nil
}

// SamePublish reports whether the label Publish has the same effect in a and b.
func SamePublish(a, b *swarmv1.Annotations) bool {
	if a.GetLabels()[Publish] == b.GetLabels()[Publish] {
		return HasPublish(a) == HasPublish(b)
	}
	left, leftErr := PublishOf(a)
	right, rightErr := PublishOf(b)
	return leftErr == nil && rightErr == nil && slices.Equal(left, right)
}

// InheritPublish returns the annotations of a task that gets the ports of a later version of its service. A port
// has the addresses of the service if that binds it, and otherwise those of the task. The result is task itself if
// nothing changes.
func InheritPublish(task, service *swarmv1.Annotations) *swarmv1.Annotations {
	if !HasPublish(service) || SamePublish(task, service) {
		return task
	}
	text := service.GetLabels()[Publish]
	if current, err := PublishOf(service); err == nil {
		own, _ := PublishOf(task) // the service has corrected an invalid value
		for _, b := range own {
			port := &swarmv1.PortConfig{Protocol: b.Protocol, PublishedPort: uint32(b.Addr.Port())}
			if current.Addresses(port) == nil {
				text += "," + b.String()
			}
		}
	}
	labels := map[string]string{}
	maps.Copy(labels, task.GetLabels())
	labels[Publish] = text
	task = swarmv1.Shallow(cmp.Or(task, &swarmv1.Annotations{}))
	task.Labels = labels
	return task
}

// ParsePublish parses a value of Publish. The empty text is invalid, so that an unset variable opens no port.
func ParsePublish(text string) (Bindings, error) {
	entries := strings.FieldsFunc(text, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
	if len(entries) == 0 {
		return nil, errors.New("want at least one ADDRESS:PORT; remove the label to publish on all addresses")
	}
	if len(entries) > maxBindings {
		return nil, fmt.Errorf("want at most %d entries, not %d", maxBindings, len(entries))
	}
	all := make(Bindings, len(entries))
	for i, entry := range entries {
		var err error
		if all[i], err = parseBinding(entry); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(all, func(a, b Binding) int {
		return cmp.Or(a.Addr.Compare(b.Addr), cmp.Compare(a.Protocol, b.Protocol))
	})
	return slices.Compact(all), nil
}

func parseBinding(entry string) (Binding, error) {
	address, name, hasProtocol := strings.Cut(entry, "/")
	at, err := netip.ParseAddrPort(address)
	if err != nil || at.Port() == 0 {
		return Binding{}, fmt.Errorf(
			"want ADDRESS:PORT[/PROTOCOL], such as 127.0.0.1:8080 or [::1]:53/udp, not %q", entry)
	}
	protocol, known := swarmv1.PortConfig_Protocol_value[strings.ToUpper(name)]
	switch a := at.Addr(); {
	case hasProtocol && !known:
		return Binding{}, fmt.Errorf("%q: want the protocol tcp, udp or sctp", entry)
	case a.Is4In6():
		return Binding{}, fmt.Errorf("%q: write the address as %s", entry, a.Unmap())
	case a.Zone() != "", a.Is6() && a.IsLinkLocalUnicast():
		return Binding{}, fmt.Errorf("%q: link-local IPv6 addresses and zones are not supported", entry)
	case a.IsUnspecified():
		return Binding{}, fmt.Errorf("%q: leave the entry out to publish the port on all addresses", entry)
	case !a.IsGlobalUnicast() && !a.IsLoopback() && !a.IsLinkLocalUnicast():
		return Binding{}, fmt.Errorf("%q: want an address of a node, not a multicast or broadcast address", entry)
	}
	return Binding{at, swarmv1.PortConfig_Protocol(protocol)}, nil
}

func checkPublish(all Bindings, spec *swarmv1.ServiceSpec) error {
	ports := spec.GetEndpoint().GetPorts()
	for _, b := range all {
		i := slices.IndexFunc(ports, b.matches)
		if i < 0 {
			return fmt.Errorf("%s matches no published port of the service: publish that port, or remove the entry", b)
		}
		// Only the kernel forwards SCTP, and only for IPv4 from other machines.
		kernelOnly := b.Protocol == swarmv1.PortConfig_SCTP && ports[i].GetPublishMode() == swarmv1.PortConfig_INGRESS
		if a := b.Addr.Addr(); kernelOnly && (a.Is6() || a.IsLoopback()) {
			return fmt.Errorf("%s: in mode ingress, sctp works on neither IPv6 nor loopback addresses: use mode=host", b)
		}
	}
	return nil
}
