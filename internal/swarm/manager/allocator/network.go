package allocator

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/allocator/ipam"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
)

const overlay = "overlay"

// allocated reports whether a network has its driver state.
func allocated(n *swarmv1.Network) bool { return n.GetDriverState().GetName() != "" }

// allocateNetwork returns a new network with its subnets and driver state.
func (al *allocations) allocateNetwork(view *store.View, n *swarmv1.Network) (*swarmv1.Network, error) {
	n = store.Copy(n)
	if driver := n.GetSpec().GetDriverConfig(); !swarmv1.SpansNodes(n.GetSpec()) {
		n.DriverState = &swarmv1.Driver{Name: driver.GetName(), Options: driver.GetOptions()}
		n.Ipam = &swarmv1.IPAMOptions{Driver: &swarmv1.Driver{}} // required by old engines
		return n, nil
	}
	entry := al.networks[n.GetId()] // set if an earlier transaction was lost
	if entry == nil {
		var err error
		if entry, err = al.newNetwork(view, n); err != nil {
			return nil, err
		}
		if entry.driver.Options[extension.OptionCarrier] == "" {
			entry.driver.Options[extension.OptionCarrier] = carrier(view)
		}
	}
	n.DriverState, n.Ipam = entry.driver, entry.ipam
	return n, nil
}

// carrier returns which software connects a new network between nodes: the engines, if there are
// nodes without skep. Engines that were refused do not count, since they run no tasks.
func carrier(view *store.View) string {
	if extension.MovesTasks(view.Cluster()) {
		return extension.CarrierSkep
	}
	for n := range view.Nodes.All() {
		if extension.Stock(n) && !view.IsRefusedEngine(n) {
			return extension.CarrierEngines
		}
	}
	return extension.CarrierSkep
}

// newNetwork allocates subnets and VXLAN IDs: those in the network's spec, else any.
func (al *allocations) newNetwork(view *store.View, n *swarmv1.Network) (*network, error) {
	options := map[string]string{}
	maps.Copy(options, n.GetSpec().GetDriverConfig().GetOptions())
	delete(options, extension.OptionSubnet) // only changeCarrier sets these two
	if options[extension.OptionCarrier] == extension.CarrierBoth {
		delete(options, extension.OptionCarrier)
	}
	vnis, err := parseVNIs(options[swarmv1.OptionVNIs])
	if err != nil {
		return nil, err
	}
	var configs []*swarmv1.IPAMConfig
	for _, c := range n.GetSpec().GetIpam().GetConfigs() {
		configs = append(configs, proto.CloneOf(c))
	}
	is6 := func(c *swarmv1.IPAMConfig) bool { return strings.Contains(c.GetSubnet(), ":") }
	// Virtual addresses and those of nodes are IPv4.
	if !slices.ContainsFunc(configs, func(c *swarmv1.IPAMConfig) bool { return !is6(c) }) {
		configs = append([]*swarmv1.IPAMConfig{{}}, configs...)
	}
	if n.GetSpec().GetIpv6Enabled() && !slices.ContainsFunc(configs, is6) {
		configs = append(configs, &swarmv1.IPAMConfig{Subnet: "::/64"})
	}
	al.avoidMachines(view)
	entry, err := al.register(n, configs, vnis)
	if err != nil {
		return nil, err
	}
	options[swarmv1.OptionVNIs] = formatVNIs(entry.vnis)
	entry.driver = &swarmv1.Driver{Name: overlay, Options: options}
	entry.ipam = &swarmv1.IPAMOptions{
		Driver:  &swarmv1.Driver{Name: "default", Options: n.GetSpec().GetIpam().GetDriver().GetOptions()},
		Configs: configs,
	}
	return entry, nil
}

// chooseSubnet puts a free subnet into a config that has none, or only a size. It does not reserve the subnet.
func (al *allocations) chooseSubnet(n *swarmv1.Network, c *swarmv1.IPAMConfig) error {
	wanted, _ := netip.ParsePrefix(c.GetSubnet()) // addSubnet reports an invalid one
	var subnet netip.Prefix
	var found bool
	switch {
	case c.GetSubnet() == "" && n.GetSpec().GetIngress():
		subnet, found = al.space.AllocateLarge() // every node has an address there, and every task with a published port
	case c.GetSubnet() == "":
		subnet, found = al.space.Allocate()
	case !swarmv1.AsksForSize(wanted):
		return nil
	case wanted.Addr().Is4():
		subnet, found = al.space.AllocateSize(wanted.Bits())
	default:
		c.Subnet = uniqueLocalSubnet(n.GetId(), wanted.Bits()).String()
		return nil
	}
	if !found {
		return exhaustedError("all subnets of the swarm's address pools are in use: " +
			"give the network one with --subnet, or remove networks")
	}
	al.space.Free(subnet)
	c.Subnet = subnet.String()
	return nil
}

// uniqueLocalSubnet returns a subnet of RFC 4193 for a network. Its random part comes from the network's ID.
func uniqueLocalSubnet(networkID string, bits int) netip.Prefix {
	hash, address := sha256.Sum256([]byte(networkID)), [16]byte{0xfd}
	copy(address[1:8], hash[:])
	return netip.PrefixFrom(netip.AddrFrom16(address), bits).Masked()
}

// register records the resources that a network has, and allocates missing ones: subnets and
// gateways, which it sets in configs, and VXLAN IDs.
func (al *allocations) register(n *swarmv1.Network, configs []*swarmv1.IPAMConfig, vnis []uint64) (*network, error) {
	entry := &network{
		id: n.GetId(), name: n.GetSpec().GetAnnotations().GetName(), ingress: n.GetSpec().GetIngress(),
		driver: n.GetDriverState(), ipam: n.GetIpam(),
		virtual: map[netip.Addr]int{},
	}
	for _, c := range configs {
		var err error
		if !allocated(n) { // earlier releases have stored sizes such as 0.0.0.0/22 as subnets, and tasks may use them
			err = al.chooseSubnet(n, c)
		}
		if err == nil {
			err = al.addSubnet(entry, c)
		}
		if err != nil {
			al.releaseNetwork(entry)
			return nil, err
		}
	}
	for i := range entry.v4 {
		if err := al.addVNI(entry, vnis, i); err != nil {
			al.releaseNetwork(entry)
			return nil, err
		}
	}
	for _, text := range extension.FixedAddresses(n.GetSpec().GetIpam().GetDriver().GetOptions()) {
		if a, err := parseAddress(text); err == nil && entry.pool(a) != nil {
			entry.pool(a).Spare(a)
		}
	}
	al.networks[entry.id] = entry
	if entry.ingress {
		al.ingress = entry
	}
	return entry, nil
}

func (al *allocations) addSubnet(n *network, c *swarmv1.IPAMConfig) error {
	subnet, err := netip.ParsePrefix(c.GetSubnet())
	if err != nil {
		return fmt.Errorf("subnet: %w", err)
	}
	if other, ok := al.space.Reserve(subnet); !ok {
		return fmt.Errorf("subnet %s overlaps %s of network %s: create the network anew with another one", subnet, other, al.ownerOf(other))
	}
	n.subnets = append(n.subnets, subnet.Masked())
	c.Subnet = subnet.Masked().String()
	part, _ := netip.ParsePrefix(c.GetRange()) // the Control service has rejected invalid ranges
	pool := ipam.NewPool(subnet, part)
	for _, reserved := range c.GetReserved() {
		if a, err := netip.ParseAddr(reserved); err == nil {
			pool.Reserve(a)
		}
	}
	if gateway, err := netip.ParseAddr(c.GetGateway()); err == nil {
		pool.Reserve(gateway)
	} else {
		first := subnet.Masked().Addr().Next()
		for !pool.Reserve(first) && subnet.Contains(first) {
			first = first.Next()
		}
		c.Gateway = first.String()
	}
	if subnet.Addr().Is4() {
		n.v4 = append(n.v4, pool)
	} else {
		n.v6 = append(n.v6, pool)
	}
	return nil
}

func (al *allocations) ownerOf(subnet netip.Prefix) string {
	for _, n := range al.networks {
		if slices.Contains(n.subnets, subnet) {
			return n.name
		}
	}
	return "the same name"
}

// addVNI allocates the requested ID for the network's subnet i, or any.
func (al *allocations) addVNI(n *network, requested []uint64, i int) error {
	if i >= len(requested) {
		vni, ok := al.vnis.Allocate()
		if !ok {
			return exhaustedError("all VXLAN IDs are in use: remove networks")
		}
		n.vnis = append(n.vnis, vni)
		return nil
	}
	if !al.vnis.Reserve(requested[i]) {
		return fmt.Errorf("VXLAN ID %d is in use by another network: create the network anew with another one", requested[i])
	}
	n.vnis = append(n.vnis, requested[i])
	return nil
}

// releaseNetwork releases everything that a network has, including its addresses.
func (al *allocations) releaseNetwork(n *network) {
	for _, subnet := range n.subnets {
		al.space.Free(subnet)
	}
	for _, vni := range n.vnis {
		al.vnis.Free(vni)
	}
	delete(al.networks, n.id)
	if al.ingress == n {
		al.ingress = nil
	}
}

func parseVNIs(list string) ([]uint64, error) {
	if list == "" {
		return nil, nil
	}
	var vnis []uint64
	for word := range strings.SplitSeq(list, ",") {
		vni, err := strconv.ParseUint(strings.TrimSpace(word), 10, 24)
		if err != nil {
			return nil, fmt.Errorf("option %s: %q is no VXLAN ID", swarmv1.OptionVNIs, word)
		}
		vnis = append(vnis, vni)
	}
	return vnis, nil
}

func formatVNIs(vnis []uint64) string {
	words := make([]string, len(vnis))
	for i, vni := range vnis {
		words[i] = strconv.FormatUint(vni, 10)
	}
	return strings.Join(words, ",")
}
