//go:build !linux

package sandbox

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"time"
)

// Dial fails: only Linux has network namespaces.
func Dial(context.Context, string, []netip.Addr, uint16) (net.Conn, error) {
	return nil, errors.ErrUnsupported
}

// Fence returns an error: namespaces need Linux.
func Fence(string, time.Time) error { return errors.ErrUnsupported }

// Unfence does nothing, because there are no fences.
func Unfence(string) error { return nil }
