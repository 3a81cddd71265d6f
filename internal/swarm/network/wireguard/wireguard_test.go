package wireguard

import (
	"net/netip"
	"testing"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

func TestAddressOf_staysTheSameForEver(t *testing.T) {
	// Nodes of two versions must agree, so this may never change.
	want := netip.MustParseAddr("fd73:6b65:7077:0:6668:7aad:f862:bd77")
	if got := AddressOf(wgtypes.Key{}); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func FuzzAddressOf_isInnerAndDiffersWithTheKey(f *testing.F) {
	f.Add(make([]byte, 32), uint8(0))
	f.Fuzz(func(t *testing.T, bytes []byte, flip uint8) {
		key, err := wgtypes.NewKey(bytes)
		if err != nil {
			return
		}
		other := key
		other[flip/8] ^= 1 << (flip % 8)
		if a := AddressOf(key); !innerNetwork().Contains(a) || a == AddressOf(other) {
			t.Errorf("%s for the key %s, %s for %s", a, key, AddressOf(other), other)
		}
	})
}

func TestInnerMTU_fitsBothKindsOfUnderlay(t *testing.T) {
	for underlay, want := range map[int]int{
		1500: 1350,
		9000: 8850,
		1280: 1210, // the least with which IPv6 runs
	} {
		if got := InnerMTU(underlay); got != want {
			t.Errorf("%d for %d, want %d", got, underlay, want)
		}
	}
}
