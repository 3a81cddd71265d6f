package pathprobe

import (
	"context"
	"errors"
	"net"
	"strconv"
	"syscall"
)

// ProbeManager opens a TCP connection to a manager's address, and closes it again.
func ProbeManager(ctx context.Context, nodeID, address string) Path {
	host, port, _ := net.SplitHostPort(address) // an invalid address fails below
	number, _ := strconv.ParseUint(port, 10, 16)
	p := Path{Kind: Control, PeerID: nodeID, Address: host, Port: uint16(number), Sent: 1}
	conn, err := (&net.Dialer{Timeout: Timeout}).DialContext(ctx, "tcp", address)
	if err != nil {
		p.Refused = errors.Is(err, syscall.ECONNREFUSED)
		return p
	}
	_ = conn.Close()
	p.Answered = 1
	return p
}
