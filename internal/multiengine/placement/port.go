package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Port is a host port, or a range from which one port is used.
type Port struct {
	HostIP      string // "", "0.0.0.0" and "::" mean all interfaces
	First, Last uint16 // inclusive range of host ports; First==Last for one port; First 0 = any free port
	Protocol    string // "tcp", "udp", "sctp"; "" = "tcp"
}

// String returns [IP:]FIRST[-LAST]/PROTOCOL. The IP is omitted for all interfaces.
func (p Port) String() string {
	ip := ""
	if !allInterfaces(p.HostIP) {
		ip = p.HostIP + ":"
		if strings.Contains(p.HostIP, ":") {
			ip = "[" + p.HostIP + "]:"
		}
	}
	return ip + p.numbers() + "/" + p.protocol()
}

func (p Port) numbers() string {
	if p.fixed() {
		return fmt.Sprint(p.First)
	}
	return fmt.Sprintf("%d-%d", p.First, p.Last)
}

// any reports whether the engine chooses the port, so that there are no conflicts.
func (p *Port) any() bool { return p.First == 0 }

func (p *Port) fixed() bool { return p.Last <= p.First }

// last returns Last, but at least First: a range that ends before its start consists of its
// first port.
func (p *Port) last() uint16 { return max(p.First, p.Last) }

func (p *Port) protocol() string {
	if p.Protocol == "" {
		return "tcp"
	}
	return strings.ToLower(p.Protocol)
}

func allInterfaces(ip string) bool { return ip == "" || ip == "0.0.0.0" || ip == "::" }

// claim is a single port that is in use or requested.
type claim struct {
	port     uint16
	hostIP   string
	protocol string
	own      bool // by the request itself, not by a container on the node
}

func (p *Port) claim(port uint16) claim {
	return claim{port: port, hostIP: p.HostIP, protocol: p.protocol()}
}

// conflicts reports whether a and b conflict. Between containers, all interfaces conflict with any
// address, as in standalone Swarm. Within one request, 0.0.0.0 and :: do not conflict, because
// engines allow publishing a port on both address families.
func (a claim) conflicts(b claim) bool {
	if a.port != b.port || a.protocol != b.protocol {
		return false
	}
	if a.own && b.own && a.hostIP != "" && b.hostIP != "" && isIPv6(a.hostIP) != isIPv6(b.hostIP) {
		return false
	}
	return a.hostIP == b.hostIP || allInterfaces(a.hostIP) || allInterfaces(b.hostIP)
}

func isIPv6(ip string) bool { return strings.Contains(ip, ":") }

// claims is sorted by port, so that checking a container with ten thousand ports uses binary
// searches instead of linear ones.
type claims []claim

func (cs claims) conflict(with claim) bool {
	at, _ := slices.BinarySearchFunc(cs, with.port, func(c claim, port uint16) int { return cmp.Compare(c.port, port) })
	for ; at < len(cs) && cs[at].port == with.port; at++ {
		if cs[at].conflicts(with) {
			return true
		}
	}
	return false
}

// take allocates the lowest free port of p, if there is one.
func (cs claims) take(p *Port, own bool) (claims, bool) {
	c := p.claim(p.First)
	c.own = own
	// Use an int, because a uint16 would overflow after 65535.
	for port := int(p.First); port <= int(p.last()); port++ {
		c.port = uint16(port)
		if !cs.conflict(c) {
			at, _ := slices.BinarySearchFunc(cs, c, compareClaims)
			return slices.Insert(cs, at, c), true
		}
	}
	return cs, false
}

func compareClaims(a, b claim) int { return cmp.Compare(a.port, b.port) }

// compareRanges sorts ranges in the order in which to allocate ports: the range that ends first
// has the fewest options. Taking the lowest free port in this order finds an allocation whenever
// one exists, as long as all ranges are for the same interfaces. For different interfaces this
// greedy algorithm may miss one in rare cases.
func compareRanges(a, b Port) int {
	return cmp.Or(
		cmp.Compare(a.last(), b.last()),
		cmp.Compare(a.First, b.First),
		strings.Compare(a.protocol(), b.protocol()),
		strings.Compare(a.HostIP, b.HostIP),
	)
}
