package pathprobe

import (
	"context"
	"errors"
	"net"
	"strconv"
	"syscall"
)

// DialFunc opens a connection, like [net.Dialer.DialContext].
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// ProbeManager opens a TCP connection to a manager's address, and closes it again.
func ProbeManager(ctx context.Context, dial DialFunc, nodeID, address string) Path {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	host, port, _ := net.SplitHostPort(address) // an invalid address fails below
	number, _ := strconv.ParseUint(port, 10, 16)
	p := Path{Kind: Control, PeerID: nodeID, Address: host, Port: uint16(number), Sent: 1}
	conn, err := dial(ctx, "tcp", address)
	if err != nil {
		p.Refused = errors.Is(err, syscall.ECONNREFUSED)
		return p
	}
	_ = conn.Close()
	p.Answered = 1
	return p
}
