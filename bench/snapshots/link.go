package snapshots

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skep/skep/internal/lab"
)

// linkPort leads to the hub's SSH server, with a delay.
const linkPort = 2222

// link is a slow way to a server. Not all kernels can delay packets.
type link struct {
	connections atomic.Int64
	cancel      context.CancelFunc
	running     sync.WaitGroup
}

func startLink(ctx context.Context, in *lab.Lab, hub netip.Addr, roundTrip time.Duration) (*link, error) {
	listener, err := in.Listen(ctx, netip.AddrPortFrom(hub, linkPort))
	if err != nil {
		return nil, err
	}
	l := new(link)
	ctx, l.cancel = context.WithCancel(ctx)
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	l.running.Go(func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			l.connections.Add(1)
			far, err := in.Dial(ctx, netip.AddrPortFrom(hub, 22))
			if err != nil {
				_ = near.Close() // ssh reports that
				continue
			}
			l.carry(ctx, near, far, roundTrip/2)
			l.carry(ctx, far, near, roundTrip/2)
		}
	})
	return l, nil
}

// carry passes the data of one direction on, until either side or ctx ends.
func (l *link) carry(ctx context.Context, from, to net.Conn, delay time.Duration) {
	type piece struct {
		data    []byte
		arrival time.Time
	}
	underWay := make(chan piece, 1024) // when it is full, the sender waits
	context.AfterFunc(ctx, func() { _ = from.Close() })
	l.running.Go(func() {
		defer close(underWay)
		buffer := make([]byte, 64<<10)
		for n, err := from.Read(buffer); err == nil; n, err = from.Read(buffer) {
			underWay <- piece{append([]byte(nil), buffer[:n]...), time.Now().Add(delay)}
		}
	})
	l.running.Go(func() {
		defer to.Close()
		for p := range underWay {
			time.Sleep(time.Until(p.arrival))
			_, _ = to.Write(p.data) // the other direction notices the end
		}
	})
}

func (l *link) close() {
	l.cancel()
	l.running.Wait()
}
