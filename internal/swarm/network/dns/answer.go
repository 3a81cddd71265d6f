package dns

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"

	wire "github.com/miekg/dns"
)

const (
	// ttl is the TTL of the swarm's records, in seconds. Tasks come and go, and a client that
	// caches the address of a removed one cannot reach the service, while another query costs
	// microseconds. It is not 0 because some caches take that for no answer at all, and not 1
	// because some round down what is left.
	ttl = 2
	// maxDatagram is the maximum size of a UDP response, also for clients that accept more:
	// these can use TCP.
	maxDatagram = 4 << 10
	headerSize  = 12
)

// respond returns the response to a message, unless the upstream resolver is needed for it:
// settled is false then. Messages that are not queries get no response: two servers could
// answer each other forever. room returns the maximum size of the response.
func respond(msg []byte, names Names, room func(q *wire.Msg) int) (reply []byte, settled bool) {
	if len(msg) < headerSize || isReply(msg) {
		return nil, true
	}
	q := new(wire.Msg)
	err := q.Unpack(msg)
	var r *wire.Msg
	switch {
	case err != nil:
		r = emptyResponse(&wire.Msg{MsgHdr: q.MsgHdr}, wire.RcodeFormatError)
	case q.Opcode != wire.OpcodeQuery:
		r = emptyResponse(q, wire.RcodeNotImplemented)
	case len(q.Question) != 1 || questionEnd(msg) == 0: // the library accepts a truncated question
		r = emptyResponse(q, wire.RcodeFormatError)
	default:
		known := false
		if r, known = answer(q, names); !known {
			return nil, false
		}
	}
	// Most clients use the first address, so a random order spreads them over the tasks.
	rand.Shuffle(len(r.Answer), func(i, j int) {
		r.Answer[i], r.Answer[j] = r.Answer[j], r.Answer[i]
	})
	r.Truncate(room(q))
	if reply, err = r.Pack(); err != nil { // a name that is invalid in DNS
		return serverFailure(msg), true
	}
	return reply, true
}

// answer returns the response to a query for a name of the swarm; known is false for other
// names.
//
// A name without addresses of the requested type, or without any because its service has no
// tasks now, gets an empty response (NODATA). It must not be NXDOMAIN, which would apply to
// the other type too. SERVFAIL would ask the client to retry, but musl then blocks the
// application for 5 s. So clients learn it at once and decide; as there is no SOA record, they
// may not cache it.
func answer(q *wire.Msg, names Names) (reply *wire.Msg, known bool) {
	asked := q.Question[0]
	name := strings.ToLower(strings.TrimSuffix(asked.Name, "."))
	head := wire.RR_Header{Name: asked.Name, Rrtype: asked.Qtype, Class: wire.ClassINET, Ttl: ttl}

	var found []wire.RR
	if addr, ok := parseReverseName(name); ok {
		owner := names.NameOf(addr)
		if known = owner != ""; known && asked.Qtype == wire.TypePTR {
			found = []wire.RR{&wire.PTR{Hdr: head, Ptr: wire.Fqdn(owner)}}
		}
	} else if name != "" {
		var addrs []netip.Addr
		addrs, known = names.Find(name)
		found = records(head, addrs)
	}
	if !known {
		return nil, false
	}
	reply = emptyResponse(q, wire.RcodeSuccess)
	reply.Authoritative = true
	if opt := q.IsEdns0(); opt != nil && opt.Version() != 0 {
		reply.Rcode = wire.RcodeBadVers
	} else if asked.Qclass == wire.ClassINET {
		reply.Answer = found
	}
	return reply, true
}

// records returns the records of the addresses that have the requested type.
func records(head wire.RR_Header, addrs []netip.Addr) (found []wire.RR) {
	for _, addr := range addrs {
		switch addr = addr.Unmap(); {
		case head.Rrtype == wire.TypeA && addr.Is4():
			found = append(found, &wire.A{Hdr: head, A: addr.AsSlice()})
		case head.Rrtype == wire.TypeAAAA && addr.Is6():
			found = append(found, &wire.AAAA{Hdr: head, AAAA: addr.AsSlice()})
		}
	}
	return found
}

// emptyResponse returns a response without records. It sets "recursion available": without it, some
// clients take an empty response for a broken server.
func emptyResponse(q *wire.Msg, rcode int) *wire.Msg {
	r := new(wire.Msg).SetRcode(q, rcode)
	r.RecursionAvailable = true
	if opt := q.IsEdns0(); opt != nil {
		r.SetEdns0(maxDatagram, opt.Do())
	}
	return r
}

// serverFailure returns a SERVFAIL response, or nil if the query cannot be parsed.
func serverFailure(msg []byte) []byte {
	q := new(wire.Msg)
	if q.Unpack(msg) != nil {
		return nil
	}
	reply, err := emptyResponse(q, wire.RcodeServerFailure).Pack()
	if err != nil {
		return nil
	}
	return reply
}

// parseReverseName parses the name of a reverse lookup.
func parseReverseName(name string) (addr netip.Addr, ok bool) {
	var text string
	if digits, ok := strings.CutSuffix(name, ".in-addr.arpa"); ok {
		parts := strings.Split(digits, ".")
		slices.Reverse(parts)
		text = strings.Join(parts, ".")
	} else if digits, ok := strings.CutSuffix(name, ".ip6.arpa"); ok && len(digits) == 63 {
		parts := strings.Split(digits, ".")
		slices.Reverse(parts)
		groups := slices.Collect(slices.Chunk(parts, 4))
		for i, group := range groups {
			if i > 0 {
				text += ":"
			}
			text += strings.Join(group, "")
		}
	}
	addr, err := netip.ParseAddr(text)
	return addr, err == nil
}
