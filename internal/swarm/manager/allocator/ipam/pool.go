package ipam

import (
	"encoding/binary"
	"net/netip"

	"github.com/skep/skep/internal/swarm/manager/allocator/idset"
)

// mostHosts limits the number of addresses that Allocate uses. Only IPv6 subnets have more.
const mostHosts = 1 << 32

// Pool allocates the addresses of a subnet.
type Pool struct {
	subnet netip.Prefix
	hosts  *idset.Set // offsets from the subnet's base address
}

// NewPool returns a pool with all addresses free. Allocate allocates from part, or from the whole
// subnet if part is zero. It never returns the base address or the broadcast address.
func NewPool(subnet, part netip.Prefix) *Pool {
	p := &Pool{subnet: subnet.Masked()}
	if !part.IsValid() {
		part = p.subnet
	}
	first, _ := p.distance(part.Masked().Addr())
	last := first + min(uint64(1)<<min(63, part.Addr().BitLen()-part.Bits()), mostHosts) - 1
	if first == 0 {
		first = 1
	}
	if subnet.Addr().Is4() && last == 1<<(32-subnet.Bits())-1 {
		last--
	}
	p.hosts = idset.New(first, last)
	return p
}

// Subnet returns the subnet of the pool.
func (p *Pool) Subnet() netip.Prefix { return p.subnet }

// Allocate allocates a free address, or returns false if there is none.
func (p *Pool) Allocate() (netip.Addr, bool) {
	n, ok := p.hosts.Allocate()
	if !ok {
		return netip.Addr{}, false
	}
	return p.at(n), true
}

// Reserve allocates a specific address. It returns false if that is in use or not in the subnet.
func (p *Pool) Reserve(a netip.Addr) bool {
	n, ok := p.distance(a)
	return ok && p.hosts.Reserve(n)
}

// IsBroadcast reports whether an address is the subnet's broadcast address.
func (p *Pool) IsBroadcast(a netip.Addr) bool { return a.Is4() && a == last(p.subnet) }

// Spare makes Allocate return an address only if no other one is free.
func (p *Pool) Spare(a netip.Addr) {
	if n, ok := p.distance(a); ok {
		p.hosts.Spare(n)
	}
}

// Free releases an address.
func (p *Pool) Free(a netip.Addr) {
	if n, ok := p.distance(a); ok {
		p.hosts.Free(n)
	}
}

// Resume makes Allocate continue after a, the address that was allocated last.
func (p *Pool) Resume(a netip.Addr) {
	if n, ok := p.distance(a); ok {
		p.hosts.Resume(n)
	}
}

// Available returns how many addresses Allocate can still allocate.
func (p *Pool) Available() uint64 { return p.hosts.Available() }

// InRange reports whether an address is in the range of Allocate.
func (p *Pool) InRange(a netip.Addr) bool {
	n, ok := p.distance(a)
	return ok && p.hosts.InRange(n)
}

// InUse reports whether an address is in use.
func (p *Pool) InUse(a netip.Addr) bool {
	n, ok := p.distance(a)
	return ok && p.hosts.InUse(n)
}

// distance returns the offset of an address in the subnet. It returns false if the address is not
// in the subnet, or the offset exceeds 64 bits.
func (p *Pool) distance(a netip.Addr) (uint64, bool) {
	if !p.subnet.Contains(a) {
		return 0, false
	}
	from, to := p.subnet.Addr().As16(), a.As16()
	if [8]byte(from[:8]) != [8]byte(to[:8]) {
		return 0, false
	}
	return binary.BigEndian.Uint64(to[8:]) - binary.BigEndian.Uint64(from[8:]), true
}

func (p *Pool) at(distance uint64) netip.Addr {
	a := p.subnet.Addr().As16()
	binary.BigEndian.PutUint64(a[8:], binary.BigEndian.Uint64(a[8:])+distance)
	return netip.AddrFrom16(a).Unmap()
}
