//go:build !linux

package localdata

import "net"

func sharesMounts(net.Conn) bool { return false }

func examine(string) (Data, error) { return Data{}, ErrHidden }
