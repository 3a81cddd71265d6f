//go:build !linux

package tunnel

import (
	"errors"
	"net"
)

// socketPair fails: nodes run only on Linux.
func socketPair() (_, _ *net.UnixConn, err error) { return nil, nil, errors.ErrUnsupported }
