package loadbalancer

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/mdlayher/netlink"
	"github.com/ti-mo/conntrack"
	"golang.org/x/sys/unix"
)

// endFlows deletes the conntrack entries for which gone returns true, so that their next
// packet gets a new destination. end, if not nil, is called before each deletion.
func endFlows(ns int, among conntrack.Filter, gone func(conntrack.Flow) bool, end func(conntrack.Flow)) error {
	conn, err := conntrack.Dial(&netlink.Config{NetNS: ns})
	if err != nil {
		return fmt.Errorf("connect to connection tracking: %w", err)
	}
	defer conn.Close()
	// Listing makes the kernel scan the whole machine's table, for each namespace.
	if all, err := conn.StatsGlobal(); err == nil && all.Entries == 0 {
		return nil
	}
	flows, err := conn.DumpFilter(among, nil)
	if err != nil {
		return fmt.Errorf("list tracked connections: %w", err)
	}
	var failed error
	for _, f := range flows {
		if !gone(f) {
			continue
		}
		if end != nil {
			end(f)
		}
		// The library derives the address family from both tuples.
		err := conn.Delete(conntrack.Flow{TupleOrig: f.TupleOrig, TupleReply: f.TupleReply, Zone: f.Zone})
		if err != nil && !errors.Is(err, unix.ENOENT) {
			failed = fmt.Errorf("forget tracked connection %v: %w", f.TupleOrig, err)
		}
	}
	return failed
}

// abort closes a client's TCP socket with an error for the application. A failure is harmless:
// the next packet of the connection reaches a backend that does not know it, and resets it.
func abort(diag *netlink.Conn, client conntrack.Tuple) {
	family := byte(unix.AF_INET)
	if client.IP.IsIPv6() {
		family = unix.AF_INET6
	}
	// struct inet_diag_req_v2
	request := make([]byte, 56)
	request[0], request[1] = family, unix.IPPROTO_TCP
	binary.BigEndian.PutUint16(request[8:], client.Proto.SourcePort)
	binary.BigEndian.PutUint16(request[10:], client.Proto.DestinationPort)
	copy(request[12:28], client.IP.SourceAddress.AsSlice())
	copy(request[28:44], client.IP.DestinationAddress.AsSlice())
	binary.NativeEndian.PutUint64(request[48:], ^uint64(0)) // any cookie
	_, _ = diag.Execute(netlink.Message{
		Header: netlink.Header{Type: unix.SOCK_DESTROY, Flags: netlink.Request | netlink.Acknowledge},
		Data:   request,
	})
}
