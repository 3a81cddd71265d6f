package network

import (
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"github.com/skep/skep/internal/swarm/network/loadbalancer"
)

// kernelFeature is a feature of the kernel, and a function that fails without it.
type kernelFeature struct {
	name string
	use  func(netns.NsHandle) error
}

// kernelFeatures returns the features that the swarm's networks need.
func kernelFeatures() []kernelFeature {
	return []kernelFeature{
		{"bridges (CONFIG_BRIDGE)", addLink(&netlink.Bridge{})},
		{"veth pairs (CONFIG_VETH)", addLink(&netlink.Veth{PeerName: "peer"})},
		{"VXLAN (CONFIG_VXLAN)", addLink(&netlink.Vxlan{VxlanId: 1, Port: 4789})},
		{"nftables for virtual IPs of services (CONFIG_NF_TABLES, NFT_NAT, NFT_NUMGEN)", func(ns netns.NsHandle) error {
			balancer, err := loadbalancer.OpenBalancer(ns)
			if err != nil {
				return err
			}
			return balancer.Close()
		}},
		{"nftables for published ports (NFT_CT, NFT_FIB_IPV4, NFT_MASQ, NFT_REJECT)", func(ns netns.NsHandle) error {
			forwarder, err := loadbalancer.OpenPortForwarder(ns, loadbalancer.ForwarderConfig{})
			if err != nil {
				return err
			}
			return forwarder.Close()
		}},
	}
}

func addLink(link netlink.Link) func(netns.NsHandle) error {
	link.Attrs().Name = "check"
	return func(netns.NsHandle) error { return netlink.LinkAdd(link) }
}

// checkKernel returns an error that names the first feature that the kernel lacks. Each is
// used in a new network namespace, which ends with the call.
func checkKernel(features []kernelFeature) error {
	host, err := netns.GetFromPath("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer host.Close()
	// inNamespace brings the thread back. A thread that is left behind may be the main one, which cannot end, and /proc
	// would then show its namespace as that of the process.
	return inNamespace(host, func() error {
		for _, f := range features {
			ns, err := netns.New()
			if err != nil {
				return fmt.Errorf("network namespaces cannot be created: %w", err)
			}
			if err := errors.Join(f.use(ns), ns.Close()); err != nil {
				return fmt.Errorf("the kernel lacks %s: %w", f.name, err)
			}
		}
		return nil
	})
}
