package network

import (
	"fmt"
	"net/netip"
	"sync"

	"github.com/vishvananda/netlink"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/network/driver"
	"github.com/skep/skep/internal/swarm/network/ingress"
	"github.com/skep/skep/internal/swarm/network/networkclient"
)

// ingressLink is this machine's link to the ingress network, by which published ports reach tasks on other nodes.
type ingressLink struct {
	mu     sync.Mutex      // held while the link changes; guards all below
	wanted ingressSettings // the zero value while no port is published
	err    error           // why the kernel lacks the link; nil if it has it
}

// ingressSettings is all that the link depends on. The tasks in the network change much more often.
type ingressSettings struct {
	id      string
	vni     uint32
	sealed  bool
	mtu     string // as the user has given it
	subnet  string
	address netip.Addr // not valid until the managers have allocated one
}

func ingressSettingsOf(id string, n *networkclient.Network, node string) (s ingressSettings) {
	s.id, s.vni, s.mtu = id, n.Settings.GetVni(), n.Settings.GetOptions()[driver.OptionMTU]
	_, s.sealed = n.Settings.GetOptions()[driver.OptionSealed]
	if subnets := n.Settings.GetSubnets(); len(subnets) > 0 {
		s.subnet = subnets[0]
	}
	s.address, _ = netip.AddrFromSlice(n.Hosts[node].GetAddress())
	return s
}

// joinIngress attaches this machine to the ingress network, unless it is attached with the same settings.
func (p *DataPlane) joinIngress(id string, n *networkclient.Network) {
	wanted := ingressSettingsOf(id, n, p.node)
	p.ingress.mu.Lock()
	defer p.ingress.mu.Unlock()
	if len(n.Services) == 0 { // no port is published; a link that exists stays as it is
		p.ingress.wanted = ingressSettings{}
		p.reportIngress(nil)
		return
	}
	isJoined := wanted == p.ingress.wanted && p.ingress.err == nil
	p.ingress.wanted = wanted
	// A new node gets its address in a moment. If it does not, repairIngress reports that.
	if !isJoined && wanted.address.IsValid() {
		p.reportIngress(p.setIngress(wanted))
	}
}

// repairIngress restores the link and its routes if another program has changed them.
func (p *DataPlane) repairIngress() {
	p.ingress.mu.Lock()
	defer p.ingress.mu.Unlock()
	if p.ingress.wanted != (ingressSettings{}) {
		p.reportIngress(p.setIngress(p.ingress.wanted))
	}
}

func (p *DataPlane) setIngress(s ingressSettings) error {
	if !s.address.IsValid() {
		return fmt.Errorf("published ports do not reach tasks on other nodes: %s has no free address for this "+
			"node: remove tasks with published ports, or create the network again with a larger --subnet", s.subnet)
	}
	subnet, err := netip.ParsePrefix(s.subnet)
	if err != nil {
		return fmt.Errorf("ingress network: %w", err)
	}
	mtu, _ := swarmv1.ParseMTU(s.mtu) // earlier releases work with an invalid one; see reportIngress
	network := driver.Network{ID: s.id, VNI: s.vni, MTU: mtu, Sealed: s.sealed}
	if err := p.driver.SetIngress(network, netip.PrefixFrom(s.address, subnet.Bits())); err != nil {
		return fmt.Errorf("published ports do not reach tasks on other nodes: %w", err)
	}
	link, err := netlink.LinkByName(driver.HostInterface)
	if err != nil {
		return fmt.Errorf("find the interface %s: %w", driver.HostInterface, err)
	}
	p.cfg.Ports.SetInside(ingress.Inside{Addr: s.address, Device: driver.HostInterface, Index: link.Attrs().Index})
	return nil
}

// reportIngress records the result of setIngress, and posts it as a finding. ingress.mu is held.
func (p *DataPlane) reportIngress(err error) {
	p.ingress.err = err
	var found []finding.Finding
	if err != nil {
		found = append(found, finding.Finding{
			Check:  finding.Network,
			Cause:  fmt.Sprintf("This node cannot join the ingress network: %v.", err),
			Remedy: "Remove the cause; skep retries every 15 seconds.",
		})
	}
	if _, err := swarmv1.ParseMTU(p.ingress.wanted.mtu); err != nil {
		found = append(found, finding.Finding{
			Check:  finding.Network,
			Cause:  fmt.Sprintf("The MTU of the ingress network is ignored: %v.", err),
			Remedy: "Create the network again with a valid MTU, or without one.",
		})
	}
	p.cfg.Findings.Replace("ingress", found...)
}

// leaveIngress limits published ports to the tasks of this node.
func (p *DataPlane) leaveIngress() {
	p.ingressID = ""
	p.cfg.Ports.SetPublishers(nil)
	for id := range p.remoteTasks {
		p.cfg.Ports.RemoveTask(id)
		delete(p.remoteTasks, id)
	}
	p.ingress.mu.Lock()
	defer p.ingress.mu.Unlock()
	p.ingress.wanted = ingressSettings{}
	p.reportIngress(nil)
	if err := p.driver.LeaveIngress(); err != nil {
		p.log.Warn("cannot leave the ingress network", "err", err)
	}
}
