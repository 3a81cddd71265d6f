//go:build !linux

package sandbox

import (
	"context"
	"errors"
	"net"
	"net/netip"
)

// Dial fails: only Linux has network namespaces.
func Dial(context.Context, string, []netip.Addr, uint16) (net.Conn, error) {
	return nil, errors.ErrUnsupported
}
