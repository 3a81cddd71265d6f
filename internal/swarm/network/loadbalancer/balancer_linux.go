package loadbalancer

import (
	"hash/maphash"
	"maps"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// beforeDocker is the priority of skep's destination NAT chains. Docker's are at -100, and the
// first one that matches decides.
const beforeDocker = -110

// Balancer manages the load balancing table in a container's network namespace. It is not safe
// for concurrent use.
type Balancer struct {
	tables  tables
	seed    maphash.Seed
	current map[netip.Addr]Backends // what the kernel's tables contain

	// removed holds the backends whose connections are still to be ended.
	removed map[path]bool
}

// path identifies the connections to one backend through one virtual IP.
type path struct{ vip, backend netip.Addr }

// OpenBalancer creates the table, or takes over the one of an earlier process. The caller may
// close ns afterwards.
func OpenBalancer(ns netns.NsHandle) (*Balancer, error) {
	tables, err := newTables(ns, declareBalancer)
	if err != nil {
		return nil, err
	}
	b := &Balancer{tables: tables, seed: maphash.MakeSeed(), removed: map[path]bool{}}
	if err := b.open(); err != nil {
		b.Close()
		return nil, err
	}
	return b, nil
}

// Close releases the netlink socket. The rules stay in place and keep working.
func (b *Balancer) Close() error { return b.tables.close() }

func (b *Balancer) open() error { return b.tables.open(b) }

func (b *Balancer) forget() { b.current = map[netip.Addr]Backends{} }

func (b *Balancer) adopt(found []element, _ bool) { maps.Copy(b.current, readVIPs(found)) }

func (b *Balancer) elements(is6 bool) (all []element) {
	for vip, backends := range b.current {
		if vip.Is6() == is6 {
			all = append(all, vipElements(b.seed, vip, backends)...)
		}
	}
	return all
}

// Set replaces all virtual IPs. Only differences are sent to the kernel, and each virtual IP
// changes atomically. Connections to a removed backend are ended with an error.
//
// Set keeps the slices, so they must not be modified afterwards. Passing the same slice again
// is cheapest. The order of a slice should not change without need.
func (b *Balancer) Set(vips map[netip.Addr]Backends) error {
	if err := b.open(); err != nil {
		return err
	}
	changed, known := map[netip.Addr]Backends{}, 0
	for vip, now := range vips {
		old, ok := b.current[vip]
		if ok {
			known++
		}
		if !ok || !old.equal(now) {
			changed[vip] = now
		}
	}
	var gone []netip.Addr
	if known < len(b.current) {
		for vip := range b.current {
			if _, stays := vips[vip]; !stays {
				gone = append(gone, vip)
			}
		}
	}
	return b.Change(changed, gone)
}

// Change is like Set for a caller that knows the differences: it sets some virtual IPs,
// removes others (gone), and leaves the rest unchanged. No address may be in both or twice.
func (b *Balancer) Change(vips map[netip.Addr]Backends, gone []netip.Addr) error {
	for vip, backends := range vips {
		if err := checkVIP(vip, backends); err != nil {
			return err
		}
	}
	if err := b.open(); err != nil {
		return err
	}
	var edits edits
	for vip, now := range vips {
		var before []element
		if old, ok := b.current[vip]; ok {
			before = vipElements(b.seed, vip, old)
			b.recordRemoved(vip, old, now)
		}
		edits.add(vip.Is6(), before, vipElements(b.seed, vip, now))
	}
	for _, vip := range gone {
		if old, ok := b.current[vip]; ok {
			b.recordRemoved(vip, old, Backends{})
			edits.add(vip.Is6(), vipElements(b.seed, vip, old), nil)
		}
	}
	if err := b.tables.send(edits); err != nil {
		return err
	}
	maps.Copy(b.current, vips)
	for _, vip := range gone {
		delete(b.current, vip)
	}
	return b.endRemoved()
}

// declareBalancer declares the sets, chains and rules for one address family.
func declareBalancer(t *table) error {
	family := t.nft.Family
	addr := []nftables.SetDatatype{addrType(family)}
	w := &selectorRules{
		selector: vips, key: addr, value: addr,
		load:     []expr.Any{loadDestination(family, firstRegister)},
		redirect: []expr.Any{&expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(family), RegAddrMin: firstRegister}},
		refuse:   "refuse",
	}
	refuse := t.addChain(w.refuse)
	t.addRule(refuse, isProtocol(unix.IPPROTO_TCP), []expr.Any{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}})
	t.addRule(refuse, []expr.Any{&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: portUnreachable(family)}})
	if err := w.declare(t); err != nil {
		return err
	}
	if err := t.addSet(vipKept, []nftables.SetDatatype{addr[0], addr[0]}); err != nil {
		return err
	}
	output := t.addHook("output", nftables.ChainTypeNAT, nftables.ChainHookOutput, beforeDocker)
	if family == nftables.TableFamilyIPv4 {
		addDNSJump(t, output)
	}
	w.addLookup(t, output)
	return nil
}

// portUnreachable returns the ICMP code for "port unreachable".
func portUnreachable(family nftables.TableFamily) uint8 {
	if family == nftables.TableFamilyIPv6 {
		return 4
	}
	return 3
}
