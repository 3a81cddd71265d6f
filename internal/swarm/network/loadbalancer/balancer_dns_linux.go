package loadbalancer

import (
	"fmt"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/ti-mo/conntrack"
	"golang.org/x/sys/unix"
)

const (
	dnsChain = "dns"
	dnsPort  = 53
)

func resolver() netip.Addr { return netip.AddrFrom4([4]byte{127, 0, 0, 11}) }

// addDNSJump adds a rule that sends packets for the resolver to the chain that RedirectDNS fills.
// The chain keeps its rules when another process takes over the table.
func addDNSJump(t *table, from *nftables.Chain) {
	to := t.conn.AddChain(&nftables.Chain{Name: dnsChain, Table: t.nft})
	t.addRule(from, equals(loadDestination(nftables.TableFamilyIPv4, firstRegister), firstRegister, resolver().AsSlice()),
		jump(expr.VerdictJump, to.Name))
}

// RedirectDNS redirects DNS queries to 127.0.0.11:53 to another port of that address, where they
// do not conflict with a container's own DNS server. With 0, they reach Docker's rules, which
// redirect them to Docker's resolver. Packets marked with MarkDirect always do.
func (b *Balancer) RedirectDNS(to uint16) error {
	if err := b.open(); err != nil {
		return err
	}
	t := b.tables.v4
	chain := &nftables.Chain{Name: dnsChain, Table: t.nft}
	rules, err := t.conn.GetRules(t.nft, chain)
	if err != nil {
		return fmt.Errorf("read the rules for DNS: %w", err)
	}
	if len(rules) == 0 && to == 0 {
		return nil
	}
	t.conn.FlushChain(chain)
	if to != 0 {
		t.addRule(chain, equals(&expr.Meta{Key: expr.MetaKeyMARK, Register: firstRegister}, firstRegister, uint32Bytes(MarkDirect)),
			jump(expr.VerdictReturn, ""))
		// This rule decides the destination, so the kernel does not evaluate later NAT chains.
		lead := []expr.Any{
			&expr.Immediate{Register: firstRegister, Data: resolver().AsSlice()},
			&expr.Immediate{Register: firstRegister + 1, Data: []byte(portBytes(to))[:2]},
			&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: firstRegister, RegProtoMin: firstRegister + 1},
		}
		port := []byte(portBytes(dnsPort))[:2]
		for _, protocol := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
			t.addRule(chain, isProtocol(protocol), equals(loadPort(firstRegister), firstRegister, port), lead)
		}
	}
	if err := t.conn.Flush(); err != nil {
		b.tables.reset()
		return fmt.Errorf("change the rules for DNS: %w", err)
	}
	// A client that sends another query from the same port would stay with its previous
	// server.
	return b.tables.endFlows(conntrack.NewFilter(), func(f conntrack.Flow) bool {
		to := f.TupleOrig
		return to.Proto.Protocol == unix.IPPROTO_UDP && to.Proto.DestinationPort == dnsPort && to.IP.DestinationAddress == resolver()
	}, nil)
}
