package sandbox

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"runtime"
	"syscall"

	"github.com/vishvananda/netns"
)

// Dial connects to a TCP port from inside the namespace at path. It tries the addresses in turn, and returns the
// error of the first one if all fail.
func Dial(ctx context.Context, path string, addresses []netip.Addr, port uint16) (conn net.Conn, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		err = inside(path, func() (first error) {
			for _, address := range addresses {
				var err error
				conn, err = (&net.Dialer{Control: setDialMark}).DialContext(ctx, "tcp", netip.AddrPortFrom(address, port).String())
				if err == nil {
					return nil
				}
				if first == nil {
					first = err
				}
			}
			return first
		})
	}()
	<-done
	if err != nil && conn != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, err
}

func setDialMark(_, _ string, socket syscall.RawConn) error {
	var err error
	controlErr := socket.Control(func(fd uintptr) { err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_MARK, dialMark) })
	return errors.Join(controlErr, err)
}

// inside calls do in the namespace at path. It needs a goroutine of its own: if the thread cannot return to its
// namespace, it stays locked, and ends with that goroutine.
func inside(path string, do func() error) error {
	runtime.LockOSThread()
	host, err := netns.Get()
	if err != nil {
		return err
	}
	defer host.Close()
	target, err := netns.GetFromPath(path)
	if err != nil {
		return err
	}
	defer target.Close()
	if err = netns.Set(target); err == nil {
		err = do()
	}
	if back := netns.Set(host); back != nil {
		return errors.Join(err, back)
	}
	runtime.UnlockOSThread()
	return err
}
