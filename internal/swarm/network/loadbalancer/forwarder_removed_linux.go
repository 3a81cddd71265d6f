package loadbalancer

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/ti-mo/conntrack"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
)

// portPath identifies the connections to one target through a published port.
type portPath struct {
	port   Port
	target netip.AddrPort // the zero value means the host itself
}

// recordRemoved records the targets that a port loses, and the host itself if it has received
// the port's datagrams so far: a client that keeps sending would never switch to a target.
func (g *PortForwarder) recordRemoved(port Port, old, now PortTargets) {
	for _, list := range [][]Target{old.Outside, old.Inside} {
		for _, t := range list {
			if !now.has(t.Addr) {
				g.removed[portPath{port, t.Addr}] = true
			}
		}
	}
	if losesAddresses(port, old, now) {
		g.rebound[port] = true
	}
	starts := !anyReady(old.Outside) && anyReady(now.Outside) || !anyReady(old.Inside) && anyReady(now.Inside)
	widens := old.Bound4 && (!now.Bound4 || len(now.Addresses) > len(old.Addresses))
	if (starts || widens) && port.Protocol == "udp" {
		g.removed[portPath{port: port}] = true
	}
}

// losesAddresses reports whether the kernel is to stop forwarding a port at an address.
func losesAddresses(port Port, old, now PortTargets) bool {
	for _, is6 := range []bool{false, true} {
		had, has := bindingElements(port, old, is6), bindingElements(port, now, is6)
		wasForwarded := slices.ContainsFunc(old.Outside, func(t Target) bool { return t.Addr.Addr().Is6() == is6 })
		if gone, _ := difference(had, has); wasForwarded && has != nil && (had == nil || len(gone) > 0) {
			return true
		}
	}
	return false
}

func anyReady(targets []Target) bool {
	return slices.ContainsFunc(targets, func(t Target) bool { return !t.Leaving })
}

// endRemoved deletes the conntrack entries of connections to removed targets. After a failure,
// the next Set tries again.
func (g *PortForwarder) endRemoved() error {
	fromHost := false
	for p := range g.removed {
		if p.target.IsValid() && g.current[p.port].has(p.target) {
			delete(g.removed, p) // it was added again
		}
		fromHost = fromHost || !p.target.IsValid()
	}
	if len(g.removed)+len(g.rebound) == 0 {
		return nil
	}
	among := conntrack.NewFilter()
	local := map[netip.Addr]bool{}
	if fromHost {
		var err error
		if local, err = localAddrs(g.tables.ns); err != nil {
			return err
		}
	} else {
		among = among.Mark(MarkPublished).MarkMask(MarkPublished)
	}
	gone := func(f conntrack.Flow) bool {
		port := Port{protocolName(f.TupleOrig.Proto.Protocol), f.TupleOrig.Proto.DestinationPort}
		answers := netip.AddrPortFrom(f.TupleReply.IP.SourceAddress, f.TupleReply.Proto.SourcePort)
		if f.Mark&MarkPublished == 0 {
			return local[answers.Addr()] && g.removed[portPath{port: port}]
		}
		lostAddress := g.rebound[port] && !slices.Contains(g.current[port].Addresses, f.TupleOrig.IP.DestinationAddress)
		return g.removed[portPath{port, answers}] || lostAddress
	}
	if err := g.tables.endFlows(among, gone, nil); err != nil {
		return err
	}
	clear(g.removed)
	clear(g.rebound)
	return nil
}

func localAddrs(ns int) (map[netip.Addr]bool, error) {
	h, err := netlink.NewHandleAt(netns.NsHandle(ns))
	if err != nil {
		return nil, fmt.Errorf("connect to routing: %w", err)
	}
	defer h.Close()
	all, err := h.AddrList(nil, netlink.FAMILY_ALL)
	for errors.Is(err, netlink.ErrDumpInterrupted) { // the table changed during the dump
		all, err = h.AddrList(nil, netlink.FAMILY_ALL)
	}
	if err != nil {
		return nil, fmt.Errorf("list the host's addresses: %w", err)
	}
	local := make(map[netip.Addr]bool, len(all))
	for _, a := range all {
		if addr, ok := netip.AddrFromSlice(net.IP(a.IP)); ok {
			local[addr.Unmap()] = true
		}
	}
	return local, nil
}
