package loadbalancer

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/ti-mo/conntrack"
)

// ForgetClosed deletes the conntrack entries of closed TCP connections through published ports to the targets, in the
// caller's network namespace. The targets must get no new connections. It has a socket of its own, so a large table
// does not delay a PortForwarder.
//
// Call it before the targets' container stops. Docker Engine then lists all entries with the container's address, and
// deletes each by the client's port. If the client has used that port again meanwhile, the engine deletes the entry of
// the new connection to another target, and the response never arrives. The entry's ID does not prevent that: it is a
// hash of the tuple and of a memory address, which the kernel reuses at once.
func ForgetClosed(ctx context.Context, targets []netip.AddrPort) error {
	conn, err := conntrack.Dial(nil)
	if err != nil {
		return fmt.Errorf("connect to connection tracking: %w", err)
	}
	defer conn.Close()
	flows, err := conn.DumpFilter(conntrack.NewFilter().Mark(MarkPublished).MarkMask(MarkPublished), nil)
	if err != nil {
		return fmt.Errorf("list tracked connections: %w", err)
	}
	for _, f := range flows {
		target := netip.AddrPortFrom(f.TupleReply.IP.SourceAddress, f.TupleReply.Proto.SourcePort)
		isClosed := hasTCPState(f, tcpTimeWait) || hasTCPState(f, tcpReset)
		if !isClosed || !slices.Contains(targets, target) {
			continue
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := deleteFlow(conn, f); err != nil {
			return err
		}
	}
	return nil
}
