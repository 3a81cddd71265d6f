package validate

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

const (
	// PredefinedLabel marks the networks that exist on every node.
	PredefinedLabel = "com.docker.swarm.predefined"
	// internalLabel marked the ingress network before it had a field.
	internalLabel = "com.docker.swarm.internal"
)

// IsIngress reports whether the network is the one that routes published ports.
func IsIngress(spec *swarmv1.NetworkSpec) bool {
	if spec.GetIngress() {
		return true
	}
	_, marked := spec.GetAnnotations().GetLabels()[internalLabel]
	return marked && spec.GetAnnotations().GetName() == "ingress"
}

// IsPredefined reports whether the network exists on every node without being created.
func IsPredefined(spec *swarmv1.NetworkSpec) bool {
	_, marked := spec.GetAnnotations().GetLabels()[PredefinedLabel]
	return marked
}

// Network validates a new network.
func Network(spec *swarmv1.NetworkSpec) error {
	if spec == nil {
		return invalid("a spec must be provided")
	}
	if spec.GetIngress() && spec.GetAttachable() {
		return invalid("ingress network cannot be attachable")
	}
	if err := DNSName(spec.GetAnnotations().GetName()); err != nil {
		return err
	}
	if IsPredefined(spec) {
		return status.Errorf(codes.PermissionDenied,
			"label %s is for the networks that every node has by itself and cannot be given to others", PredefinedLabel)
	}
	if err := driver(spec); err != nil {
		return err
	}
	if err := configFrom(spec); err != nil {
		return err
	}
	if err := ipam(spec.GetIpam()); err != nil {
		return err
	}
	if problem := AddressProblem(spec); problem != "" {
		return invalid("network %s: %s", spec.GetAnnotations().GetName(), problem)
	}
	return nil
}

// configFrom refuses settings that the config-only networks of the nodes would override.
func configFrom(spec *swarmv1.NetworkSpec) error {
	settings := len(spec.GetIpam().GetConfigs()) + len(spec.GetIpam().GetDriver().GetOptions()) +
		len(spec.GetDriverConfig().GetOptions())
	switch {
	case spec.GetNetwork() == "":
		return nil
	case swarmv1.SpansNodes(spec):
		return invalid("an overlay network has the same settings on all nodes: create it without --config-from")
	case strings.Contains(spec.GetNetwork(), "/"):
		return invalid("--config-from %s: each node uses its own network, so give the name alone", spec.GetNetwork())
	case settings > 0 || spec.GetIpv6Enabled():
		return invalid("a network with --config-from has no addresses or options of its own: set them in %s on each node",
			spec.GetNetwork())
	}
	return nil
}

func driver(spec *swarmv1.NetworkSpec) error {
	name, carrier := spec.GetDriverConfig().GetName(), spec.GetDriverConfig().GetOptions()[extension.OptionCarrier]
	switch {
	case !slices.Contains([]string{"", extension.CarrierSkep, extension.CarrierEngines, extension.CarrierBoth}, carrier):
		return invalid("option %s: want skep or engines, not %q", extension.OptionCarrier, carrier)
	case swarmv1.SpansNodes(spec):
		return encryption(spec.GetDriverConfig().GetOptions())
	case spec.GetIngress():
		return status.Errorf(codes.Unimplemented, "ingress network must have the overlay driver, not %s", name)
	case !slices.Contains([]string{"bridge", "host", "ipvlan", "macvlan"}, name):
		return status.Errorf(codes.Unimplemented,
			"network driver %s is not for networks of a swarm: use overlay, or bridge, host, ipvlan or macvlan for one on each node", name)
	}
	return nil
}

// encryption refuses a misspelling of the option encrypted, which would leave the traffic in the clear.
func encryption(options map[string]string) error {
	if _, isEncrypted := options["encrypted"]; isEncrypted {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(options)) {
		if strings.HasPrefix(strings.ToLower(name), "encrypt") {
			return invalid("unknown option %s: to encrypt the network, use --opt encrypted", name)
		}
	}
	return nil
}

func ipam(options *swarmv1.IPAMOptions) error {
	if options.GetDriver() != nil && options.GetDriver().GetName() == "" && len(options.GetDriver().GetOptions()) > 0 {
		return invalid("ipam driver name must be provided when it has options")
	}
	if name := options.GetDriver().GetName(); name != "" && name != "default" {
		return status.Errorf(codes.Unimplemented, "ipam driver %s is not for networks of a swarm: leave it out, and the swarm gives the addresses", name)
	}
	for _, c := range options.GetConfigs() {
		if err := cmp.Or(subnetSize(c, options.GetConfigs()), ipamConfig(c)); err != nil {
			return err
		}
	}
	return nil
}

// subnetSize validates a config that asks for a subnet by its size. all are the configs of the network.
func subnetSize(c *swarmv1.IPAMConfig, all []*swarmv1.IPAMConfig) error {
	size, _ := netip.ParsePrefix(c.GetSubnet()) // ipamConfig reports an invalid one
	if !swarmv1.AsksForSize(size) {
		return nil
	}
	shortest, longest := 1, 29
	if size.Addr().Is6() {
		shortest, longest = 48, 125
	}
	isSibling := func(other *swarmv1.IPAMConfig) bool {
		return other != c && strings.Contains(other.GetSubnet(), ":") == size.Addr().Is6()
	}
	const intro = "ipam configuration: subnet %s asks for any free subnet of that size"
	switch {
	case size.Bits() < shortest || size.Bits() > longest:
		return invalid(intro+": use a prefix length from %d to %d", size, shortest, longest)
	case c.GetGateway() != "" || c.GetRange() != "" || len(c.GetReserved()) > 0:
		return invalid(intro+": leave out the gateway, the range and reserved addresses, or name the subnet", size)
	case slices.ContainsFunc(all, isSibling):
		return invalid(intro+": it must be the only subnet of its address family", size)
	}
	return nil
}

func ipamConfig(c *swarmv1.IPAMConfig) error {
	if c.GetSubnet() == "" {
		return invalid("ipam configuration: a subnet must be provided")
	}
	subnet, err := netip.ParsePrefix(c.GetSubnet())
	if err != nil {
		return invalid("ipam configuration: invalid subnet %s", c.GetSubnet())
	}
	if r := c.GetRange(); r != "" {
		part, err := netip.ParsePrefix(r)
		if err != nil {
			return invalid("ipam configuration: invalid range %s", r)
		}
		if part.Bits() < subnet.Bits() || !subnet.Contains(part.Addr()) {
			return invalid("ipam configuration: subnet %s does not contain range %s", c.GetSubnet(), r)
		}
	}
	if g := c.GetGateway(); g != "" {
		gateway, err := netip.ParseAddr(g)
		if err != nil {
			return invalid("ipam configuration: invalid gateway %s", g)
		}
		if !subnet.Contains(gateway) {
			return invalid("ipam configuration: subnet %s does not contain gateway %s", c.GetSubnet(), g)
		}
	}
	for _, r := range slices.Sorted(maps.Values(c.GetReserved())) {
		if reserved, err := netip.ParseAddr(r); err != nil || !subnet.Contains(reserved) {
			return invalid("ipam configuration: subnet %s does not contain reserved address %s", c.GetSubnet(), r)
		}
	}
	return nil
}
