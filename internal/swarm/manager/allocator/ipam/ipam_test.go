package ipam_test

import (
	"net/netip"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/skep/skep/internal/swarm/manager/allocator/ipam"
	"github.com/skep/skep/internal/testing/longtest"
)

func prefix(s string) netip.Prefix {
	if s == "" {
		return netip.Prefix{}
	}
	return netip.MustParsePrefix(s)
}

func TestPool_allocatesEachHostAddressOnce(t *testing.T) {
	for _, c := range []struct {
		name, subnet, part, first, last string
		size                            int
	}{
		{"a subnet", "10.0.1.0/24", "", "10.0.1.1", "10.0.1.254", 254},
		{"a part of one", "10.0.1.0/24", "10.0.1.64/26", "10.0.1.64", "10.0.1.127", 64},
		{"its last part", "10.0.1.0/24", "10.0.1.192/26", "10.0.1.192", "10.0.1.254", 63},
		{"the smallest", "10.0.1.0/30", "", "10.0.1.1", "10.0.1.2", 2},
		{"a subnet of IPv6", "fd00::/120", "", "fd00::1", "fd00::ff", 255},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := ipam.NewPool(prefix(c.subnet), prefix(c.part))
			var got []string
			for a, ok := p.Allocate(); ok; a, ok = p.Allocate() {
				got = append(got, a.String())
			}
			if len(got) != c.size || got[0] != c.first || got[len(got)-1] != c.last || len(slices.Compact(got)) != c.size {
				t.Errorf("got %d: %v", len(got), got)
			}
		})
	}
}

func TestPool_holdsRequestedAddresses(t *testing.T) {
	p := ipam.NewPool(prefix("fd00::/48"), prefix(""))
	if a := netip.MustParseAddr("fd00::1"); !p.Reserve(a) || p.Reserve(a) || !p.InUse(a) {
		t.Error("Reserve must succeed exactly once for the same address")
	}
	if p.Reserve(netip.MustParseAddr("fd01::1")) {
		t.Error("Reserve succeeded for an address outside the pool")
	}
	if a, ok := p.Allocate(); !ok || a.String() != "fd00::2" {
		t.Errorf("got %s", a)
	}
}

func TestSpace_dividesPoolsIntoSubnets(t *testing.T) {
	s := ipam.NewSpace([]netip.Prefix{prefix("10.0.0.0/23"), prefix("10.9.0.0/24")}, 24)
	s.Reserve(prefix("10.0.1.16/28"))
	for _, want := range []string{"10.0.0.0/24", "10.9.0.0/24"} {
		if got, ok := s.Allocate(); !ok || got.String() != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	if got, ok := s.Allocate(); ok {
		t.Errorf("got %s of a space that is full", got)
	}
	s.Free(prefix("10.0.1.16/28"))
	if got, _ := s.Allocate(); got.String() != "10.0.1.0/24" {
		t.Errorf("got %s", got)
	}
}

func TestSpace_endsWithTheLastAddress(t *testing.T) {
	s := ipam.NewSpace([]netip.Prefix{prefix("255.255.255.0/24")}, 25)
	for _, there := range []bool{true, true, false} {
		if got, ok := s.Allocate(); ok != there {
			t.Errorf("got %s, %v", got, ok)
		}
	}
}

// Subnets never overlap, and one is found as long as there is space.
func TestSpace_subnetsNeverOverlap(t *testing.T) {
	longtest.Check(t, func(t *rapid.T) {
		s := ipam.NewSpace([]netip.Prefix{prefix("10.0.0.0/28"), prefix("10.1.0.0/29")}, 30)
		var taken []netip.Prefix
		overlaps := func(p netip.Prefix) bool { return slices.ContainsFunc(taken, p.Overlaps) }
		t.Repeat(map[string]func(*rapid.T){
			"take": func(t *rapid.T) {
				p, ok := s.Allocate()
				if ok && overlaps(p) {
					t.Fatalf("Allocate returned %s, which overlaps one of %v", p, taken)
				}
				if ok {
					taken = append(taken, p)
					return
				}
				for _, start := range []string{"10.0.0.0", "10.0.0.4", "10.0.0.8", "10.0.0.12", "10.1.0.0", "10.1.0.4"} {
					if p := netip.PrefixFrom(netip.MustParseAddr(start), 30); !overlaps(p) {
						t.Fatalf("Allocate found no subnet, although %s is free beside %v", p, taken)
					}
				}
			},
			"hold": func(t *rapid.T) {
				a := netip.AddrFrom4([4]byte{10, rapid.Byte().Draw(t, "pool") % 2, 0, rapid.Byte().Draw(t, "host") % 32})
				p := netip.PrefixFrom(a, rapid.IntRange(26, 32).Draw(t, "bits")).Masked()
				other, ok := s.Reserve(p)
				if ok == overlaps(p) || !ok && !other.Overlaps(p) {
					t.Fatalf("Reserve(%s) = %v (%s) with the reserved subnets %v", p, ok, other, taken)
				}
				if ok {
					taken = append(taken, p)
				}
			},
			"free": func(t *rapid.T) {
				if len(taken) > 0 {
					i := rapid.IntRange(0, len(taken)-1).Draw(t, "i")
					s.Free(taken[i])
					taken = slices.Delete(taken, i, i+1)
				}
			},
		})
	})
}

func TestSpace_allocatesLargeSubnetsIfPossible(t *testing.T) {
	for _, c := range []struct {
		pool string
		bits int
		want []string
	}{
		{"10.0.0.0/8", 24, []string{"10.255.0.0/16", "10.0.0.0/24"}},
		{"10.20.0.0/16", 24, []string{"10.20.0.0/24", "10.20.1.0/24"}},
		{"0.0.0.0/0", 16, []string{"255.0.0.0/8", "0.0.0.0/16"}},
	} {
		s := ipam.NewSpace([]netip.Prefix{prefix(c.pool)}, c.bits)
		for _, want := range c.want {
			if got, ok := s.AllocateLarge(); !ok || got != prefix(want) {
				t.Errorf("AllocateLarge from %s: got %v, want %s", c.pool, got, want)
			}
		}
	}
}
