package dns

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/panics"
)

const (
	// downFor is how long a resolver that has timed out is treated as down.
	downFor = 5 * time.Second
	// downTimeout is the timeout for a resolver that is treated as down. It gets at most one new
	// query in that time, to find out whether it has recovered.
	downTimeout = 200 * time.Millisecond

	// These limit the cache of responses: some 100 KB for a busy client.
	maxCacheTime         = 5 * time.Second
	maxNegativeCacheTime = time.Second // for names that do not exist yet
	maxCachedSize        = 1 << 10
	maxCached            = 100
)

// resolver forwards a client's queries to its upstream resolver, over UDP or TCP. Concurrent
// identical queries share one response.
type resolver struct {
	network    string
	connect    func(ctx context.Context, network string) (net.Conn, error)
	timeout    time.Duration
	goroutines *sync.WaitGroup

	mu           sync.Mutex                 // guards what follows
	queries      map[string]*forwardedQuery // by the query without its ID
	last         *forwardedQuery            // the latest one
	lastResponse time.Time                  // time of the last response to any query
	downUntil    time.Time                  // treated as down until then
	cleaning     bool                       // clean runs
}

// forwardedQuery is a query to the upstream resolver, and then for a few seconds its cached response.
type forwardedQuery struct {
	began time.Time
	done  chan struct{} // closed when what follows is final

	reply    []byte // nil if there was no response
	received time.Time
	expires  time.Time // expiry of the cached response; guarded by resolver.mu
	ttls     []int     // offsets of the TTLs in reply
}

func newResolver(network string, connect func(context.Context, string) (net.Conn, error), patience time.Duration, parts *sync.WaitGroup) *resolver {
	return &resolver{
		network: network, connect: connect, timeout: patience, goroutines: parts,
		queries: map[string]*forwardedQuery{},
	}
}

// ask returns the response to a query, or SERVFAIL after a timeout. ctx is that of the client,
// not of the query: others may wait for the same response.
func (r *resolver) ask(ctx context.Context, query []byte) []byte {
	for {
		i, same, dead := r.startQuery(ctx, query)
		var enough <-chan time.Time // nil: all inquiries have a timeout of their own
		if dead {
			enough = time.After(downTimeout)
		}
		select {
		case <-i.done:
		case <-enough:
			return serverFailure(query)
		}
		if i.reply == nil {
			return serverFailure(query)
		}
		if same {
			return i.replyTo(query)
		}
		// It has answered another query, so it is not down.
	}
}

// startQuery returns the query to wait for, and whether the resolver seems to be down. In that
// case it may be one for another query, which tests whether the resolver has recovered.
func (r *resolver) startQuery(ctx context.Context, query []byte) (i *forwardedQuery, same, dead bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	dead = now.Before(r.downUntil)
	key := query[2:]
	if i = r.queries[string(key)]; i != nil && (i.expires.IsZero() || now.Before(i.expires)) {
		return i, true, dead
	}
	if dead && now.Sub(r.last.began) < downTimeout {
		return r.last, false, dead
	}
	i = &forwardedQuery{began: now, done: make(chan struct{})}
	r.queries[string(key)], r.last = i, i
	r.goroutines.Go(func() { r.runQuery(ctx, i, query) })
	return i, true, dead
}

// runQuery sends the query, and publishes the response to all that wait. The resolver is
// treated as down only if it has answered nothing at all in the meantime: some names cannot be
// resolved in time by any resolver.
func (r *resolver) runQuery(ctx context.Context, i *forwardedQuery, query []byte) {
	limited, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	var reply []byte
	err := panics.Contain(limited, panics.Work{Name: "forward a DNS query"}, func(ctx context.Context) (err error) {
		reply, err = r.exchange(ctx, query)
		return err
	})
	late := err != nil && errors.Is(limited.Err(), context.DeadlineExceeded)

	r.mu.Lock()
	defer r.mu.Unlock()
	defer close(i.done)
	now := time.Now()
	if err == nil {
		i.reply, i.received, i.ttls = reply, now, ttlOffsets(reply)
		r.lastResponse, r.downUntil = now, time.Time{}
	} else if late && r.lastResponse.Before(i.began) {
		r.downUntil = now.Add(downFor)
	}
	keep := cacheTime(i.reply, i.ttls)
	if keep == 0 || len(r.queries) > maxCached {
		delete(r.queries, string(query[2:]))
		return
	}
	i.expires = now.Add(keep)
	if !r.cleaning {
		r.cleaning = true
		r.goroutines.Go(func() { r.removeExpiredUntilEmpty(ctx) })
	}
}

// removeExpiredUntilEmpty removes expired responses until the cache is empty, so that idle clients cost nothing.
func (r *resolver) removeExpiredUntilEmpty(ctx context.Context) {
	for backoff.Sleep(ctx, maxCacheTime) == nil {
		if r.removeExpired(time.Now()) {
			return
		}
	}
}

// removeExpired removes expired responses, and reports whether the cache is empty.
func (r *resolver) removeExpired(now time.Time) (empty bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, i := range r.queries {
		if !i.expires.IsZero() && !now.Before(i.expires) {
			delete(r.queries, key)
		}
	}
	r.cleaning = len(r.queries) > 0
	return !r.cleaning
}

// exchange sends the query on a connection of its own, with a random ID: late or forged
// responses are ignored.
func (r *resolver) exchange(ctx context.Context, query []byte) ([]byte, error) {
	conn, err := r.connect(ctx, r.network)
	if err != nil {
		return nil, err
	}
	defer closeWith(ctx, conn)()
	query = bytes.Clone(query)
	binary.BigEndian.PutUint16(query, uint16(rand.Uint32()))
	send, receive := sendDatagram, receiveDatagram
	if r.network == "tcp" {
		send, receive = writeFramed, receiveFramed
	}
	if err := send(conn, query); err != nil {
		return nil, err
	}
	for {
		reply, err := receive(conn)
		if err != nil {
			return nil, err
		}
		if !isResponseTo(reply, query) {
			continue
		}
		if r.network == "udp" && len(reply) > maxDatagram {
			return truncated(query), nil
		}
		return reply, nil
	}
}

func sendDatagram(w io.Writer, msg []byte) error {
	_, err := w.Write(msg)
	return err
}

// receiveDatagram returns maxDatagram+1 bytes for a larger datagram.
func receiveDatagram(r io.Reader) ([]byte, error) {
	buf := make([]byte, maxDatagram+1)
	n, err := r.Read(buf)
	return bytes.Clone(buf[:n]), err
}

func receiveFramed(r io.Reader) ([]byte, error) { return readFramed(r, 64<<10) }

// replyTo returns the response for one of the identical queries, with its ID and the remaining
// TTLs.
func (i *forwardedQuery) replyTo(query []byte) []byte {
	reply := bytes.Clone(i.reply)
	copy(reply, query[:2])
	age := uint32(time.Since(i.received) / time.Second)
	for _, at := range i.ttls {
		left := binary.BigEndian.Uint32(reply[at:])
		binary.BigEndian.PutUint32(reply[at:], left-min(left, age))
	}
	return reply
}
