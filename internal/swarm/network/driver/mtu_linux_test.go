package driver

import (
	"fmt"
	"net/netip"
	"testing"
)

func TestLargestMTU_costsTheSameForManyNetworks(t *testing.T) {
	n, _ := newNodePair(t, 1600)
	allocations := func() float64 {
		return testing.AllocsPerRun(3, func() {
			if mtu := n.LargestMTU(false); mtu != 1550 {
				t.Errorf("the largest MTU is %d, want 1550", mtu)
			}
		})
	}
	n.create("e", "red", "4097")
	one := allocations()
	for i := range 10 {
		n.create(fmt.Sprint("e", i), fmt.Sprint("net", i), fmt.Sprint(4098+i))
	}
	if many := allocations(); many > 3*one {
		t.Errorf("%v allocations with 11 networks, and %v with one", many, one)
	}
}

func TestMTU_ofANetworkIsLimitedWhereLargerPacketsWouldBeLost(t *testing.T) {
	v4, v6 := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("2001:db8::1")
	for _, c := range []struct {
		network Network
		tunnel  netip.Addr
		want    int
	}{
		{Network{MTU: 1450}, v4, 1450},
		{Network{MTU: 1450}, v6, 1350},
		{Network{MTU: 1450, Sealed: true}, v4, 1350},
		{Network{MTU: 1300, Sealed: true}, v4, 1300},
	} {
		if got := c.network.mtu(1350, c.tunnel); got != c.want {
			t.Errorf("%+v over %s: got %d, want %d", c.network, c.tunnel, got, c.want)
		}
	}
}
