package driver

import (
	"context"
	"errors"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"testing"

	"github.com/docker/go-plugins-helpers/ipam"
)

// pool requests addresses as the engine does, in a network of both families.
type pool struct {
	*Driver
	*swarm
	t testing.TB
}

// newPool returns a pool that allocates 10.0.0.N and fd00::N to the Nth request.
func newPool(t testing.TB) *pool {
	var mu sync.Mutex
	last := byte(0)
	given := &swarm{take: func(context.Context, netip.Addr) ([]netip.Addr, error) {
		mu.Lock()
		defer mu.Unlock()
		last++
		return []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 0, last}), addrSix(last)}, nil
	}}
	n, err := networkOf(created("e1", "red", "4097"))
	must(t, err)
	return &pool{&Driver{cfg: Config{Addresses: given}, networks: map[string]*Network{"e1": n}, pairs: map[string]*pair{}}, given, t}
}

func (p *pool) ask(subnet string) netip.Addr {
	p.t.Helper()
	answer, err := p.requestAddress(p.t.Context(), &ipam.RequestAddressRequest{PoolID: "red " + subnet})
	must(p.t, err)
	return netip.MustParsePrefix(answer.(ipam.RequestAddressResponse).Address).Addr()
}

func (p *pool) four() netip.Addr { p.t.Helper(); return p.ask("10.0.0.0/24") }
func (p *pool) six() netip.Addr  { p.t.Helper(); return p.ask("fd00::/64") }

func TestRequestAddress_allocatesMatchingPairsConcurrently(t *testing.T) {
	p := newPool(t)
	var all sync.WaitGroup
	for range 50 {
		all.Go(func() {
			four := p.four()
			runtime.Gosched()
			if six := p.six(); six != addrSix(four.As4()[3]) {
				t.Errorf("got the IPv4 address %v with the IPv6 address %v, want a matching pair", four, six)
			}
		})
	}
	all.Wait()
	if len(p.pairs) != 0 {
		t.Errorf("%d allocations are still waiting for their second address", len(p.pairs))
	}
}

func TestRequestAddress_pairsAFixedIPv6AddressWithTheIPv4Address(t *testing.T) {
	p := newPool(t)
	four, fixed := p.four(), netip.MustParseAddr("fd00::99")
	p.swarm.take = func(context.Context, netip.Addr) ([]netip.Addr, error) {
		t.Error("the container got a second attachment")
		return []netip.Addr{netip.MustParseAddr("10.0.0.2"), fixed}, nil
	}
	request := &ipam.RequestAddressRequest{PoolID: "red fd00::/64", Address: fixed.String()}
	answer, err := p.requestAddress(t.Context(), request)
	must(t, err)
	if got := answer.(ipam.RequestAddressResponse).Address; got != "fd00::99/64" || len(p.pairs) != 0 {
		t.Errorf("got the address %s and %d open allocations, want fd00::99/64 and none", got, len(p.pairs))
	}
	if want := [][2]netip.Addr{{four, fixed}}; !slices.Equal(p.replaced, want) {
		t.Errorf("got the pairs %v, want %v", p.replaced, want)
	}
}

func TestRequestAddress_endsAFailedAllocation(t *testing.T) {
	p := newPool(t)
	p.swarm.take = func(context.Context, netip.Addr) ([]netip.Addr, error) { return nil, errors.New("no manager") }
	if _, err := p.requestAddress(t.Context(), &ipam.RequestAddressRequest{PoolID: "red 10.0.0.0/24"}); err == nil {
		t.Error("requestAddress succeeded without a manager")
	}
	p.swarm.take = func(context.Context, netip.Addr) ([]netip.Addr, error) {
		return []netip.Addr{netip.MustParseAddr("10.9.9.9")}, nil
	}
	if _, err := p.requestAddress(t.Context(), &ipam.RequestAddressRequest{PoolID: "red 10.0.0.0/24"}); err == nil || len(p.freed) != 1 {
		t.Errorf("an address of another subnet was allocated: got error %v, released %v; want an error and one released address", err, p.freed)
	}
}

func TestRequestAddress_returnsATasksOwnAddress(t *testing.T) {
	p := newPool(t)
	p.known = func(netip.Addr) bool { return true }
	answer, err := p.requestAddress(t.Context(), &ipam.RequestAddressRequest{PoolID: "red 10.0.0.0/24", Address: "10.0.0.77"})
	must(t, err)
	if got := answer.(ipam.RequestAddressResponse).Address; got != "10.0.0.77/24" || len(p.pairs) != 0 {
		t.Errorf("got the address %s, want 10.0.0.77/24", got)
	}
}
