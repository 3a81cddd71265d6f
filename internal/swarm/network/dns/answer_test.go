package dns

import (
	"net/netip"
	"slices"
	"testing"

	wire "github.com/miekg/dns"
	"pgregory.net/rapid"

	"github.com/skep/skep/internal/testing/longtest"
)

func TestAnswer_resolvesNamesOfTheSwarm(t *testing.T) {
	names := fixedNames{
		"web":       addrs("10.0.0.2", "10.0.0.3", "fd00::2"),
		"tasks.web": addrs("::ffff:10.0.0.9"),
		"asleep":    nil,
	}
	for _, row := range []struct {
		name  string
		asked string
		kind  uint16
		want  []string
		known bool
	}{
		{"IPv4", "web.", wire.TypeA, []string{"10.0.0.2", "10.0.0.3"}, true},
		{"IPv6", "web.", wire.TypeAAAA, []string{"fd00::2"}, true},
		{"capitals", "WeB.", wire.TypeAAAA, []string{"fd00::2"}, true},
		{"a dot inside", "tasks.web.", wire.TypeA, []string{"10.0.0.9"}, true},
		{"no address of the kind", "tasks.web.", wire.TypeAAAA, nil, true},
		{"no address at all", "asleep.", wire.TypeA, nil, true},
		{"another type", "web.", wire.TypeMX, nil, true},
		{"any type", "web.", wire.TypeANY, nil, true},
		{"another name", "example.com.", wire.TypeA, nil, false},
		{"a search domain", "web.example.com.", wire.TypeA, nil, false},
		{"the root", ".", wire.TypeNS, nil, false},
		{"an IPv4 address", "2.0.0.10.in-addr.arpa.", wire.TypePTR, []string{"web."}, true},
		{"an IPv6 address", reverse(t, "fd00::2"), wire.TypePTR, []string{"web."}, true},
		{"another type of an address", "2.0.0.10.in-addr.arpa.", wire.TypeA, nil, true},
		{"another address", "4.0.0.10.in-addr.arpa.", wire.TypePTR, nil, false},
		{"part of an address", "0.0.10.in-addr.arpa.", wire.TypePTR, nil, false},
		{"no address", "x.ip6.arpa.", wire.TypePTR, nil, false},
	} {
		t.Run(row.name, func(t *testing.T) {
			q := question(row.asked, row.kind)
			reply, known := answer(q, names)
			if known != row.known {
				t.Fatalf("known = %v, want %v", known, row.known)
			}
			if !known {
				return
			}
			if reply.Rcode != wire.RcodeSuccess || !slices.Equal(data(reply), row.want) {
				t.Errorf("got %v", reply)
			}
			if reply.Id != q.Id || reply.Question[0] != q.Question[0] || !reply.RecursionAvailable {
				t.Errorf("the response doesn't match the query: %v", reply)
			}
		})
	}
}

func reverse(t *testing.T, addr string) string {
	name, err := wire.ReverseAddr(addr)
	if err != nil {
		t.Fatal(err)
	}
	return name
}

func TestParseReverseName_parsesStandardNames(t *testing.T) {
	longtest.Check(t, func(t *rapid.T) {
		size := rapid.SampledFrom([]int{4, 16}).Draw(t, "size")
		addr, _ := netip.AddrFromSlice(rapid.SliceOfN(rapid.Byte(), size, size).Draw(t, "addr"))
		if addr.Is4In6() {
			t.Skip("an IPv4-mapped address has two names")
		}
		name, err := wire.ReverseAddr(addr.String())
		if err != nil {
			t.Fatal(err)
		}
		if got, ok := parseReverseName(name[:len(name)-1]); !ok || got != addr {
			t.Errorf("parseReverseName(%s) = %v, want %v", name, got, addr)
		}
	})
}

func TestRespond_rejectsInvalidQueries(t *testing.T) {
	proper := packed(t, question("web.", wire.TypeA))
	two := question("web.", wire.TypeA)
	two.Question = append(two.Question, two.Question[0])
	newer := question("web.", wire.TypeA).SetEdns0(1232, false)
	newer.IsEdns0().SetVersion(1)
	reply := new(wire.Msg).SetReply(question("web.", wire.TypeA))
	for _, row := range []struct {
		name string
		msg  []byte
		want int // -1 for no reply
	}{
		{"nothing", nil, -1},
		{"a truncated header", proper[:11], -1},
		{"a reply", packed(t, reply), -1},
		{"a truncated question", proper[:len(proper)-3], wire.RcodeFormatError},
		{"a question without a type", proper[:len(proper)-4], wire.RcodeFormatError},
		{"two questions", packed(t, two), wire.RcodeFormatError},
		{"no question", packed(t, new(wire.Msg)), wire.RcodeFormatError},
		{"an update", packed(t, new(wire.Msg).SetUpdate("web.")), wire.RcodeNotImplemented},
		{"a newer EDNS", packed(t, newer), wire.RcodeBadVers},
	} {
		t.Run(row.name, func(t *testing.T) {
			reply, settled := respond(row.msg, fixedNames{"web": many(1)}, maxResponse)
			if !settled {
				t.Fatal("the invalid query would be forwarded to the next resolver")
			}
			if row.want < 0 {
				if reply != nil {
					t.Errorf("got %x", reply)
				}
				return
			}
			if got := unpacked(t, reply); got.Rcode != row.want || len(got.Answer) > 0 {
				t.Errorf("got %v", got)
			}
		})
	}
}

func TestRespond_shufflesTheAddresses(t *testing.T) {
	msg, first := packed(t, question("web.", wire.TypeA)), map[string]bool{}
	for range 1000 {
		reply, _ := respond(msg, fixedNames{"web": many(3)}, maxResponse)
		first[data(unpacked(t, reply))[0]] = true
	}
	if len(first) != 3 {
		t.Errorf("addresses that came first in 1000 responses: got %v, want all three", first)
	}
}

func TestRespond_truncatesLargeResponses(t *testing.T) {
	names := fixedNames{"web": many(1000)}
	for _, row := range []struct {
		name  string
		edns  uint16 // 0 for none
		limit int
	}{
		{"without EDNS", 0, 512},
		{"with too small a size", 100, 512},
		{"with a usual size", 1232, 1232},
		{"with more than anybody gets", 65000, maxDatagram},
	} {
		t.Run(row.name, func(t *testing.T) {
			q := question("wEb.", wire.TypeA)
			if row.edns > 0 {
				q.SetEdns0(row.edns, false)
				q.IsEdns0().Option = []wire.EDNS0{&wire.EDNS0_NSID{Code: wire.EDNS0NSID}}
			}
			msg, _ := respond(packed(t, q), names, maxResponse)
			reply := unpacked(t, msg)
			if len(msg) > row.limit || len(msg) < row.limit-16 || !reply.Truncated {
				t.Errorf("got %d bytes, truncated: %v", len(msg), reply.Truncated)
			}
			opt := reply.IsEdns0()
			if (opt != nil) != (row.edns > 0) || opt != nil && len(opt.Option) > 0 {
				t.Errorf("got EDNS %v", opt)
			}
			if reply.Question[0].Name != "wEb." {
				t.Errorf("the response repeats the name as %s, want wEb.", reply.Question[0].Name)
			}
		})
	}
}

func TestRespond_failsForNamesThatAreInvalidInDNS(t *testing.T) {
	long := string(slices.Repeat([]byte{'x'}, 64))
	msg := packed(t, question("1.0.0.10.in-addr.arpa.", wire.TypePTR))
	reply, settled := respond(msg, fixedNames{long: many(1)}, maxResponse)
	if !settled || unpacked(t, reply).Rcode != wire.RcodeServerFailure {
		t.Errorf("got %x", reply)
	}
}
