package driver

import (
	"fmt"
	"maps"
	"net/netip"
	"testing"

	"pgregory.net/rapid"

	"github.com/skep/skep/internal/testing/longtest"
)

// tables is a simple model of the kernel's tables for a tunnel.
type tables struct {
	addresses map[netip.Addr]MAC
	ends      map[MAC]netip.Addr
}

func tablesOf(all map[netip.Addr]Neighbour) tables {
	t := tables{map[netip.Addr]MAC{}, map[MAC]netip.Addr{}}
	for a, n := range all {
		t.addresses[a], t.ends[n.MAC] = n.MAC, n.Tunnel
	}
	return t
}

// take applies an entry, and returns an error if the kernel would reject it.
func (t tables) take(e entry) error {
	if !e.fdb {
		return applyEntry(t.addresses, e.ip, e.mac, e.remove)
	}
	return applyEntry(t.ends, e.mac, e.ip, e.remove)
}

func applyEntry[K, V comparable](all map[K]V, key K, value V, gone bool) error {
	old, there := all[key]
	switch {
	case gone && (!there || old != value):
		return fmt.Errorf("removal of %v from %v, which has %v", value, key, old)
	case gone:
		delete(all, key)
	case there:
		return fmt.Errorf("%v added for %v, which still has %v", value, key, old)
	default:
		all[key] = value
	}
	return nil
}

// drawNeighbours draws the locations of members. A member has one address, or one of each
// family.
func drawNeighbours(t *rapid.T, name string) map[netip.Addr]Neighbour {
	all := map[netip.Addr]Neighbour{}
	for member, node := range rapid.MapOfN(rapid.ByteRange(1, 20), rapid.ByteRange(1, 4), 0, 12).Draw(t, name) {
		four := netip.AddrFrom4([4]byte{10, 0, 0, member})
		of := [][]netip.Addr{{four}, {four, addrSix(member)}, {addrSix(member)}}[rapid.IntRange(0, 2).Draw(t, "families")]
		for _, a := range of {
			all[a] = Neighbour{Tunnel: netip.AddrFrom4([4]byte{192, 0, 2, node}), MAC: MACOf(of)}
		}
	}
	return all
}

func addrSix(last byte) netip.Addr { return netip.AddrFrom16([16]byte{0xfd, 15: last}) }

func TestChanges_turnOneStateIntoTheOther(t *testing.T) {
	longtest.Check(t, func(t *rapid.T) {
		before, after := drawNeighbours(t, "before"), drawNeighbours(t, "after")
		is, want := tablesOf(before), tablesOf(after)
		coming := false
		for _, e := range changes(before, after) {
			if e.remove && coming {
				t.Fatalf("removal %v comes after an addition", e)
			}
			coming = !e.remove
			if err := is.take(e); err != nil {
				t.Fatal(err)
			}
		}
		if !maps.Equal(is.addresses, want.addresses) || !maps.Equal(is.ends, want.ends) {
			t.Fatalf("got the kernel tables %v, want %v", is, want)
		}
		if again := changes(after, maps.Clone(after)); len(again) != 0 {
			t.Fatalf("changes between equal states: got %v, want none", again)
		}
	})
}

func TestMACOf_isDerivedFromTheFirstAddress(t *testing.T) {
	four, six := netip.MustParseAddr("10.0.1.2"), netip.MustParseAddr("fd00::2")
	for _, c := range []struct {
		name string
		of   []netip.Addr
		want string
	}{
		{"IPv4", []netip.Addr{four}, "02:42:0a:00:01:02"},
		{"both", []netip.Addr{four, six}, "02:42:0a:00:01:02"},
		{"both, the other way round", []netip.Addr{six, four}, "02:42:0a:00:01:02"},
		{"IPv6", []netip.Addr{six}, "02:46:95:02:5e:5e"}, // nodes of all versions have to agree
		{"none", nil, "00:00:00:00:00:00"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := MACOf(c.of).String(); got != c.want {
				t.Errorf("MACOf = %s, want %s", got, c.want)
			}
		})
	}
}
