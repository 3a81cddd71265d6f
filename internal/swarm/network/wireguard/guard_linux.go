package wireguard

import (
	"errors"
	"fmt"
	"maps"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/swarm/network/nftrules"
)

// guardTable is the name of the nftables table. There is one per namespace.
const guardTable = "skep-wire"

// Guard isolates encrypted networks from unencrypted ones: it drops packets to the UDP port of
// their VXLANs that did not arrive on the interface called name, and packets to inner
// addresses that would leave by another one. The port must not be used by an unencrypted VXLAN
// of the host. Another call replaces the rules.
func Guard(ns netns.NsHandle, name string, vxlanPort uint16) error {
	return changeGuard(ns, func(c *nftables.Conn, table *nftables.Table) {
		c.AddTable(table)
		addGuardRules(c, table, name, vxlanPort)
	})
}

func addGuardRules(c *nftables.Conn, table *nftables.Table, name string, vxlanPort uint16) {
	c.AddRule(&nftables.Rule{
		Table: table,
		Chain: c.AddChain(&nftables.Chain{
			Name: "arriving", Table: table, Type: nftables.ChainTypeFilter,
			Hooknum: nftables.ChainHookInput, Priority: nftables.ChainPriorityRaw,
		}),
		Exprs: []expr.Any{
			&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{unix.IPPROTO_UDP}},
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: binaryutil.BigEndian.PutUint16(vxlanPort)},
			&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1},
			&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: padded(name)},
			&expr.Counter{},
			&expr.Verdict{Kind: expr.VerdictDrop},
		},
	})
	inner := innerNetwork().Addr().AsSlice()[:innerNetwork().Bits()/8]
	c.AddRule(&nftables.Rule{
		Table: table,
		Chain: c.AddChain(&nftables.Chain{
			Name: "leaving", Table: table, Type: nftables.ChainTypeFilter,
			Hooknum: nftables.ChainHookPostrouting, Priority: nftables.ChainPriorityRaw,
		}),
		Exprs: []expr.Any{
			&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{unix.NFPROTO_IPV6}},
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: 24, Len: uint32(len(inner))},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: inner},
			&expr.Meta{Key: expr.MetaKeyOIFNAME, Register: 1},
			&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: padded(name)},
			&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: padded("lo")}, // traffic of the node to itself
			&expr.Counter{},
			&expr.Verdict{Kind: expr.VerdictDrop},
		},
	})
}

// Guarded reports whether the rules of Guard are in place.
func Guarded(ns netns.NsHandle) (bool, error) {
	found, err := nftrules.Count(int(ns), &nftables.Table{Name: guardTable, Family: nftables.TableFamilyINet})
	return maps.Equal(found, map[string]int{"arriving": 1, "leaving": 1}), err
}

// Unguard removes the rules of Guard. Call it when no VXLAN uses their port any more.
func Unguard(ns netns.NsHandle) error {
	return changeGuard(ns, func(*nftables.Conn, *nftables.Table) {})
}

// changeGuard replaces the table in one transaction, so that no packet passes in between.
// Deleting a missing table is an error, so it is added first.
func changeGuard(ns netns.NsHandle, fill func(*nftables.Conn, *nftables.Table)) error {
	return inside(ns, func() error {
		c, err := nftables.New()
		if err != nil {
			return fmt.Errorf("connect to nftables: %w", err)
		}
		table := &nftables.Table{Name: guardTable, Family: nftables.TableFamilyINet}
		c.AddTable(table)
		c.DelTable(table)
		fill(c, table)
		err = c.Flush()
		if errors.Is(err, unix.EPERM) {
			return errNotAllowed(err)
		}
		if err != nil {
			return fmt.Errorf("change the table %s of the packet filter (does the kernel have nf_tables?): %w", guardTable, err)
		}
		return nil
	})
}

// padded returns an interface name as nftables compares it.
func padded(name string) []byte {
	data := make([]byte, unix.IFNAMSIZ)
	copy(data, name)
	return data
}
