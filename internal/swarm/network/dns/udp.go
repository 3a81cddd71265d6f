package dns

import (
	"bytes"
	"context"
	"errors"
	"net"
	"time"

	wire "github.com/miekg/dns"

	"github.com/skep/skep/internal/lib/panics"
)

// maxQuery is larger than any query. Each client has a buffer of this size while it is
// served.
const maxQuery = 2 << 10

// serveUDP answers datagrams until the socket is closed.
func (p *servedClient) serveUDP(ctx context.Context) error {
	buf := make([]byte, maxQuery)
	var lost droppedQueries
	for {
		n, from, err := p.UDP.ReadFrom(buf)
		if errors.Is(err, net.ErrClosed) {
			return err
		}
		if err != nil {
			p.pause(ctx, err)
			continue
		}
		if reply, settled := respond(buf[:n], p.Names, maxResponse); settled {
			p.send(reply, from)
			continue
		}
		leave := p.slots.acquire()
		if leave == nil {
			if n := lost.add(time.Now()); n > 0 {
				p.log.Error("a container sends more DNS queries than the upstream resolver answers; some were dropped", "dropped", n)
			}
			continue
		}
		msg := bytes.Clone(buf[:n])
		p.goroutines.Go(func() {
			defer leave()
			panics.Run(ctx, "answer a DNS query", p.Container, func(ctx context.Context) { p.send(p.udp.ask(ctx, msg), from) })
		})
	}
}

// send sends a response, if there is one. Datagrams may be lost, so errors are ignored.
func (p *servedClient) send(reply []byte, to net.Addr) {
	if reply != nil {
		_, _ = p.UDP.WriteTo(reply, to)
	}
}

// maxResponse returns the maximum size of a UDP response to q.
func maxResponse(q *wire.Msg) int {
	if opt := q.IsEdns0(); opt != nil {
		return min(int(opt.UDPSize()), maxDatagram)
	}
	return wire.MinMsgSize
}

// droppedQueries counts dropped queries for the log.
type droppedQueries struct {
	n    int
	told time.Time
}

// add counts a dropped query, and returns the number to log: 0 most of the time, so that a
// flood of queries does not flood the log.
func (l *droppedQueries) add(now time.Time) (tell int) {
	l.n++
	if now.Sub(l.told) < time.Minute {
		return 0
	}
	tell, l.n, l.told = l.n, 0, now
	return tell
}
