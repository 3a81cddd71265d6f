package wireguard

import (
	"net/netip"
	"testing"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

func TestDifference_containsOnlyChanges(t *testing.T) {
	here, there := netip.MustParseAddrPort("10.0.0.1:1"), netip.MustParseAddrPort("10.0.0.2:1")
	stays, moves, goes, comes := wgtypes.Key{1}, wgtypes.Key{2}, wgtypes.Key{3}, wgtypes.Key{4}
	changes := difference(
		endpoints{stays: here, moves: here, goes: here},
		endpoints{stays: here, moves: there, comes: there},
	)
	if len(changes) != 3 {
		t.Fatalf("%d changes, want 3: %v", len(changes), changes)
	}
	for _, c := range changes {
		switch c.PublicKey {
		case moves:
			if !c.UpdateOnly || c.Remove || c.Endpoint.AddrPort() != there || c.ReplaceAllowedIPs {
				t.Errorf("wrong change for a peer with a new endpoint: %+v", c)
			}
		case goes:
			if !c.Remove || !c.UpdateOnly {
				t.Errorf("wrong change for a removed peer: %+v", c)
			}
		case comes:
			if c.UpdateOnly || len(c.AllowedIPs) != 1 || c.AllowedIPs[0].String() != AddressOf(comes).String()+"/128" {
				t.Errorf("wrong change for an added peer: %+v", c)
			}
		default:
			t.Errorf("got a change for an unchanged peer: %+v", c)
		}
	}
}

func TestHandshakes_startAtOneEndFirst(t *testing.T) {
	a, b := wgtypes.Key{1}, wgtypes.Key{2}
	now, later := handshakes(a, nil, endpoints{b: {}})
	if len(now) == 0 || len(later) != 0 {
		t.Error("the peer with the lesser key doesn't start the handshake immediately")
	}
	now, later = handshakes(b, nil, endpoints{a: {}})
	if len(now) != 0 || len(later) == 0 {
		t.Error("the peer with the greater key doesn't delay its handshake")
	}
	if now, later = handshakes(b, endpoints{a: {}}, endpoints{a: {}}); len(now)+len(later) != 0 {
		t.Error("got a handshake with a known peer")
	}
}
