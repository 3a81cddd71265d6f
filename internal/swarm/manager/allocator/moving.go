package allocator

import (
	"fmt"
	"net/netip"
	"strings"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/allocator/ipam"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// A network of Docker Engines whose tasks move to skep's nodes gets a second part: a subnet for the
// tasks on skep's nodes. These tasks are in both parts, so the subnets must differ. Each service has a
// virtual address in both.
//
// When the engines have left, the services lose their addresses in the old part. Then the new subnet
// becomes the network's own, and the network is like any other of skep.

// part is a part of a network.
type part struct {
	network string
	skep    bool         // the one for tasks on skep's nodes
	subnet  netip.Prefix // its subnet, if skep is set
}

// partsOf returns the parts of a network that are in use.
func partsOf(n *swarmv1.Network) []part {
	own := part{network: n.GetId()}
	subnet, err := netip.ParsePrefix(extension.SkepSubnet(n))
	switch second := (part{n.GetId(), true, subnet}); {
	case err != nil:
		return []part{own}
	case extension.Moving(n):
		return []part{own, second}
	default:
		return []part{second}
	}
}

// has reports whether a virtual address is in this part of the network.
func (p part) has(v *swarmv1.Endpoint_VirtualIP) bool {
	if !p.skep || v.GetNetworkId() != p.network {
		return v.GetNetworkId() == p.network
	}
	a, err := parseAddress(v.GetAddr())
	return err == nil && p.subnet.Contains(a)
}

// nextCarrier returns the carrier that a network is to change to, or "" if it keeps its own.
func nextCarrier(view *store.View, n *swarmv1.Network) string {
	byEngines := extension.CarrierOf(n) == extension.CarrierEngines && extension.MovesTasks(view.Cluster())
	switch {
	case !allocated(n) || !byEngines && !extension.Moving(n):
		return ""
	case !hasEngines(view):
		return extension.CarrierSkep
	// Containers are not in the ingress network, and the new part has no IPv6.
	case byEngines && !n.GetSpec().GetIngress() && !n.GetSpec().GetIpv6Enabled():
		return extension.CarrierBoth
	}
	return ""
}

// hasEngines reports whether some nodes are Docker Engines without skep.
func hasEngines(view *store.View) bool {
	for n := range view.Nodes.All() {
		if extension.Stock(n) {
			return true
		}
	}
	return false
}

// hasMoved reports whether nothing needs the old part of a network any more.
func hasMoved(view *store.View, n *swarmv1.Network) bool {
	if extension.SkepSubnet(n) == "" || extension.Moving(n) {
		return false
	}
	own := partsOf(n)[0]
	for s := range view.Services.All() {
		for _, v := range s.GetEndpoint().GetVirtualIps() {
			if v.GetNetworkId() == n.GetId() && !own.has(v) {
				return false
			}
		}
	}
	return true
}

// changeCarrier takes a network's next step from engines to skep. It returns nil if there is none. If the
// network has lost its old part, the allocations must be loaded again.
func (al *allocations) changeCarrier(view *store.View, n *swarmv1.Network) (*swarmv1.Network, error) {
	next, moved := nextCarrier(view, n), hasMoved(view, n)
	if next == "" && !moved {
		return nil, nil
	}
	n = store.Copy(n)
	n.DriverState = proto.CloneOf(n.GetDriverState())
	if moved {
		keepSkepSubnet(n)
		al.stale.Store(true)
		return n, nil
	}
	entry, err := al.network(n)
	if err != nil {
		return nil, err
	}
	if n.DriverState.Options == nil {
		n.DriverState.Options = map[string]string{}
	}
	n.DriverState.Options[extension.OptionCarrier] = next
	if next == extension.CarrierBoth {
		if len(entry.skep) == 0 { // otherwise an earlier transaction was lost
			al.avoidMachines(view)
			if err := al.allocateSkepSubnet(entry); err != nil {
				return nil, err
			}
		}
		n.DriverState.Options[extension.OptionSubnet] = entry.skep[0].Subnet().String()
	}
	entry.driver = n.DriverState
	return n, nil
}

// keepSkepSubnet makes the subnet of the tasks on skep's nodes the network's only one.
func keepSkepSubnet(n *swarmv1.Network) {
	subnet := partsOf(n)[0].subnet
	n.Ipam = &swarmv1.IPAMOptions{
		Driver:  n.GetIpam().GetDriver(),
		Configs: []*swarmv1.IPAMConfig{{Subnet: subnet.String(), Gateway: subnet.Addr().Next().String()}},
	}
	options := n.DriverState.Options
	delete(options, extension.OptionSubnet)
	options[swarmv1.OptionVNIs], _, _ = strings.Cut(options[swarmv1.OptionVNIs], ",") // there is one for each subnet
}

// allocateSkepSubnet allocates a subnet that is about as large as the network's own.
func (al *allocations) allocateSkepSubnet(n *network) error {
	take := al.space.Allocate
	if n.v4[0].Subnet().Bits() < al.space.Bits() {
		take = al.space.AllocateLarge
	}
	subnet, ok := take()
	if !ok {
		return exhaustedError("all subnets of the swarm's address pools are in use, and its tasks on skep's nodes need one: remove networks")
	}
	al.space.Free(subnet) // addSkepSubnet allocates it again
	return al.addSkepSubnet(n, subnet.String())
}

// addSkepSubnet records the subnet of a network's tasks on skep's nodes.
func (al *allocations) addSkepSubnet(n *network, text string) error {
	subnet, err := netip.ParsePrefix(text)
	if err != nil {
		return fmt.Errorf("option %s: %w", extension.OptionSubnet, err)
	}
	if other, ok := al.space.Reserve(subnet); !ok {
		return fmt.Errorf("subnet %s overlaps %s of network %s", subnet, other, al.ownerOf(other))
	}
	pool := ipam.NewPool(subnet, netip.Prefix{})
	pool.Reserve(subnet.Masked().Addr().Next()) // the gateway
	n.subnets, n.skep = append(n.subnets, subnet.Masked()), []*ipam.Pool{pool}
	return nil
}

// poolsFor returns the pools for a node and its tasks.
func (n *network) poolsFor(node *swarmv1.Node) (v4, v6 []*ipam.Pool) {
	if len(n.skep) > 0 && !extension.Stock(node) {
		return n.skep, nil
	}
	return n.v4, n.v6
}
