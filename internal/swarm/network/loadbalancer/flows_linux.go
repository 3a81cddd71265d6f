package loadbalancer

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/mdlayher/netlink"
	"github.com/ti-mo/conntrack"
	"golang.org/x/sys/unix"
)

// States of TCP connections in conntrack.
const (
	tcpTimeWait = 7 // TCP_CONNTRACK_TIME_WAIT
	tcpReset    = 8 // TCP_CONNTRACK_CLOSE
)

// endFlows deletes the conntrack entries for which gone returns true, so that their next
// packet gets a new destination. end, if not nil, is called before the deletion of an open connection.
//
// Sockets are addressed by their ports, and a client may use the port of a closed connection again while this
// function runs. So it must not act on closed ones without need.
func (ts *tables) endFlows(among conntrack.Filter, gone func(conntrack.Flow) bool, end func(conntrack.Flow)) (err error) {
	if ts.flows == nil {
		if ts.flows, err = conntrack.Dial(&netlink.Config{NetNS: ts.ns}); err != nil {
			return fmt.Errorf("connect to connection tracking: %w", err)
		}
	}
	if err = deleteFlows(ts.flows, among, gone, end); err != nil {
		ts.closeFlows() // it may have unread responses
	}
	return err
}

func (ts *tables) closeFlows() {
	if ts.flows != nil {
		_ = ts.flows.Close()
		ts.flows = nil
	}
}

func deleteFlows(conn *conntrack.Conn, among conntrack.Filter, gone func(conntrack.Flow) bool, end func(conntrack.Flow)) error {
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
		// The kernel replaces an entry in TIME_WAIT when its port is used again, but not always one that was reset.
		if !gone(f) || hasTCPState(f, tcpTimeWait) {
			continue
		}
		if end != nil && !hasTCPState(f, tcpReset) {
			end(f)
		}
		if err := deleteFlow(conn, f); err != nil {
			failed = err
		}
	}
	return failed
}

// deleteFlow deletes an entry by its reply tuple, which has the backend's address. By now, the original tuple may
// belong to a new connection to another backend.
func deleteFlow(conn *conntrack.Conn, f conntrack.Flow) error {
	// The kernel looks up TupleOrig in both directions. The library derives the address family from both tuples.
	err := conn.Delete(conntrack.Flow{TupleOrig: f.TupleReply, TupleReply: f.TupleOrig, Zone: f.Zone})
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("forget tracked connection %v: %w", f.TupleOrig, err)
	}
	return nil
}

func hasTCPState(f conntrack.Flow, state uint8) bool {
	return f.ProtoInfo.TCP != nil && f.ProtoInfo.TCP.State == state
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
