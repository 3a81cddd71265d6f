package hub

import (
	"container/list"
	"math"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// maxClients is the maximum number of tracked clients. The least recently active one is evicted and
// starts with a full burst when it returns.
const maxClients = 10_000

// rateLimit allows rate requests a second, with bursts.
type rateLimit struct {
	rate  float64
	burst int
}

// rateLimiters has one rate limiter for each client. A client is an IPv4 address or an IPv6 /64
// network, the smallest that providers assign to a customer.
type rateLimiters struct {
	pace rateLimit

	mu    sync.Mutex
	known map[netip.Addr]*list.Element // guarded by mu
	order *list.List                   // of *client, the most recent first; guarded by mu
}

type client struct {
	addr    netip.Addr
	limiter *rate.Limiter
}

func newRateLimiters(p rateLimit) *rateLimiters {
	return &rateLimiters{pace: p, known: make(map[netip.Addr]*list.Element), order: list.New()}
}

// allow reports whether the client at remote ("host:port") may send a request now, and otherwise
// after how many seconds.
func (c *rateLimiters) allow(remote string, now time.Time) (ok bool, retryAfter int) {
	limiter := c.limiter(clientAddr(remote))
	r := limiter.ReserveN(now, 1)
	wait := r.DelayFrom(now)
	if wait <= 0 {
		return true, 0
	}
	r.CancelAt(now)
	return false, max(1, int(math.Ceil(wait.Seconds())))
}

func (c *rateLimiters) limiter(addr netip.Addr) *rate.Limiter {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, ok := c.known[addr]; ok {
		c.order.MoveToFront(e)
		return e.Value.(*client).limiter
	}
	if len(c.known) >= maxClients {
		oldest := c.order.Remove(c.order.Back()).(*client)
		delete(c.known, oldest.addr)
	}
	one := &client{addr: addr, limiter: rate.NewLimiter(rate.Limit(c.pace.rate), c.pace.burst)}
	c.known[addr] = c.order.PushFront(one)
	return one.limiter
}

// clientAddr returns the zero address for invalid input, so that all such clients share one limiter.
func clientAddr(remote string) netip.Addr {
	at, err := netip.ParseAddrPort(remote)
	if err != nil {
		return netip.Addr{}
	}
	addr := at.Addr().Unmap().WithZone("")
	if addr.Is6() {
		if p, err := addr.Prefix(64); err == nil {
			return p.Addr()
		}
	}
	return addr
}
