//go:build linux

package lab

import (
	"context"
	"net"
	"net/netip"
)

// Dial opens a TCP connection from the lab's LAN. The host has no route to the machines' addresses.
func (l *Lab) Dial(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	return l.DialFrom(ctx, Hub, to)
}

// DialFrom opens a TCP connection from a machine, for a client on that side of a cut.
func (l *Lab) DialFrom(ctx context.Context, machine string, to netip.AddrPort) (conn net.Conn, err error) {
	err = inNetns(l.netns(machine), func() error {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", to.String())
		return err
	})
	return conn, err
}

// Listen accepts TCP connections in the lab's LAN, for a server that its machines use.
func (l *Lab) Listen(ctx context.Context, at netip.AddrPort) (listener net.Listener, err error) {
	err = inNetns(l.netns(Hub), func() error {
		listener, err = new(net.ListenConfig).Listen(ctx, "tcp", at.String())
		return err
	})
	return listener, err
}
