package driver

import (
	"fmt"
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
