package loadbalancer

import (
	"fmt"
	"net/netip"

	"github.com/mdlayher/netlink"
	"github.com/ti-mo/conntrack"
	"golang.org/x/sys/unix"
)

// dstNAT is IPS_DST_NAT, the status bit of connections whose destination was rewritten.
const dstNAT = conntrack.Status(1 << 5)

// recordRemoved records the backends that a virtual IP loses.
func (b *Balancer) recordRemoved(vip netip.Addr, old, now Backends) {
	stays := make(map[netip.Addr]bool, len(now.Ready)+len(now.Leaving))
	for _, list := range [][]netip.Addr{now.Ready, now.Leaving} {
		for _, backend := range list {
			stays[backend] = true
		}
	}
	for _, list := range [][]netip.Addr{old.Ready, old.Leaving} {
		for _, backend := range list {
			if !stays[backend] {
				b.removed[path{vip, backend}] = true
			}
		}
	}
}

// endRemoved ends the connections to removed backends. After a failure, the next change tries
// again.
func (b *Balancer) endRemoved() error {
	for p := range b.removed {
		if b.current[p.vip].has(p.backend) {
			delete(b.removed, p) // it was added again
		}
	}
	if len(b.removed) == 0 {
		return nil
	}
	diag, err := netlink.Dial(unix.NETLINK_SOCK_DIAG, &netlink.Config{NetNS: b.tables.ns})
	if err != nil {
		return fmt.Errorf("connect to sock_diag: %w", err)
	}
	defer diag.Close()
	gone := func(f conntrack.Flow) bool {
		return b.removed[path{f.TupleOrig.IP.DestinationAddress, f.TupleReply.IP.SourceAddress}]
	}
	end := func(f conntrack.Flow) {
		// A client that still waits for its first response should get no error: it retries,
		// and then reaches another backend.
		if f.TupleOrig.Proto.Protocol == unix.IPPROTO_TCP && f.Status.SeenReply() {
			abort(diag, f.TupleOrig)
		}
	}
	if err := b.tables.endFlows(conntrack.NewFilter().Status(dstNAT), gone, end); err != nil {
		return err
	}
	clear(b.removed)
	return nil
}
