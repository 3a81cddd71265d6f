//go:build linux

package lab

import (
	"context"
	"net"
	"net/netip"
)

// Dial opens a TCP connection from the lab's LAN. The host has no route to the machines' addresses.
func (l *Lab) Dial(ctx context.Context, to netip.AddrPort) (conn net.Conn, err error) {
	err = inNetns(l.netns(Hub), func() error {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", to.String())
		return err
	})
	return conn, err
}
