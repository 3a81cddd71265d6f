package loadbalancer

import (
	"fmt"
	"net"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

// Masquerade gives connections from a subnet to the one that it is mapped to the address of the
// interface that they take. It replaces the subnets of earlier calls.
// A container needs it if the backends of a virtual IP are in two subnets: it chooses its own address
// before the backend is known. All subnets must be IPv4.
func (b *Balancer) Masquerade(subnets map[netip.Prefix]netip.Prefix) error {
	if err := b.open(); err != nil {
		return err
	}
	t := b.tables.v4
	priority := *nftables.ChainPriorityNATSource
	chain := t.addHook("postrouting", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, priority)
	for from, to := range subnets {
		t.addRule(chain, inSubnet(sourceOffset, from), inSubnet(destinationOffset, to), []expr.Any{&expr.Masq{}})
	}
	if err := t.conn.Flush(); err != nil {
		b.tables.reset()
		return fmt.Errorf("set the source address of connections to other subnets: %w", err)
	}
	return nil
}

// Offsets of the addresses in a header of IPv4.
const sourceOffset, destinationOffset = 12, 16

// inSubnet matches packets with an address in a subnet.
func inSubnet(offset uint32, subnet netip.Prefix) []expr.Any {
	mask := net.CIDRMask(subnet.Bits(), 32)
	return []expr.Any{
		&expr.Payload{DestRegister: firstRegister, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: 4},
		&expr.Bitwise{SourceRegister: firstRegister, DestRegister: firstRegister, Len: 4, Mask: mask, Xor: make([]byte, 4)},
		&expr.Cmp{Op: expr.CmpOpEq, Register: firstRegister, Data: subnet.Masked().Addr().AsSlice()},
	}
}
