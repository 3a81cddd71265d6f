package dns

import (
	"net/netip"
	"testing"

	wire "github.com/miekg/dns"

	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// fixedNames is a Names with fixed names.
type fixedNames map[string][]netip.Addr

func (b fixedNames) Find(name string) ([]netip.Addr, bool) {
	addrs, known := b[name]
	return addrs, known
}

func (b fixedNames) NameOf(addr netip.Addr) string {
	for name, addrs := range b {
		for _, a := range addrs {
			if a == addr {
				return name
			}
		}
	}
	return ""
}

func addrs(all ...string) (out []netip.Addr) {
	for _, a := range all {
		out = append(out, netip.MustParseAddr(a))
	}
	return out
}

// many returns n addresses.
func many(n int) (out []netip.Addr) {
	addr := netip.MustParseAddr("10.0.0.1")
	for range n {
		out = append(out, addr)
		addr = addr.Next()
	}
	return out
}

func question(name string, kind uint16) *wire.Msg {
	return new(wire.Msg).SetQuestion(name, kind)
}

func packed(tb testing.TB, m *wire.Msg) []byte {
	tb.Helper()
	msg, err := m.Pack()
	if err != nil {
		tb.Fatal(err)
	}
	return msg
}

func unpacked(tb testing.TB, msg []byte) *wire.Msg {
	tb.Helper()
	m := new(wire.Msg)
	if err := m.Unpack(msg); err != nil {
		tb.Fatalf("%v: %x", err, msg)
	}
	return m
}

// data returns the values of the records in a response.
func data(m *wire.Msg) (out []string) {
	for _, rr := range m.Answer {
		out = append(out, wire.Field(rr, 1))
	}
	return out
}
