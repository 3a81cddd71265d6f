package rpc

import (
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Limits for clients that are no nodes of the swarm. All that they may do is join, which takes three
// calls and about 2 KiB. Nodes that wait longer for an external CA connect again.
const (
	// maxAnonymousCalls counts all calls of a connection, not the concurrent ones, so that it also
	// bounds the responses that a client leaves unread.
	maxAnonymousCalls = 16
	// maxAnonymousBytes is all that is read from a connection after the handshake. So it bounds
	// messages, headers and buffers together. A request with an RSA key of 8,192 bits has 3 KiB.
	maxAnonymousBytes = 32 << 10
	// anonymousTimeout is the lifetime of a connection, and so the deadline of its calls. Nodes wait
	// 30 seconds for a response.
	anonymousTimeout = time.Minute
	// maxAnonymousConns lets 10,000 nodes join through one manager at once.
	maxAnonymousConns = 12_000
)

var (
	errAnonymousCalls = status.Errorf(codes.Unavailable,
		"a connection without the certificate of a node is limited to %d calls: connect again", maxAnonymousCalls)
	errAnonymousBytes = errors.New("a client without the certificate of a node has sent too much")
)

// anonymousConns is the set of open connections of clients that are no nodes of the swarm. If it is
// full, a new connection replaces the oldest one of the host that has the most. So all nodes may join
// from behind one address, and yet one host cannot keep the others out.
type anonymousConns struct {
	limit int

	mu     sync.Mutex                  // guards the fields below
	byHost map[string][]*anonymousConn // oldest first
	count  int
}

func newAnonymousConns(limit int) *anonymousConns {
	return &anonymousConns{limit: limit, byHost: map[string][]*anonymousConn{}}
}

// add returns conn as a member of the set, with the limits above.
func (a *anonymousConns) add(conn net.Conn, c *connection) net.Conn {
	c.anonymous = true
	c.closeIn(anonymousTimeout)
	host, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
	added := &anonymousConn{Conn: conn, state: c, set: a, host: host, unread: maxAnonymousBytes}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.count >= a.limit {
		a.evict()
	}
	a.byHost[host] = append(a.byHost[host], added)
	a.count++
	return added
}

// evict and remove must be called with a.mu held.
func (a *anonymousConns) evict() {
	var most []*anonymousConn
	for _, conns := range a.byHost {
		if len(conns) > len(most) {
			most = conns
		}
	}
	most[0].state.closeIn(0)
	a.remove(most[0])
}

func (a *anonymousConns) remove(c *anonymousConn) {
	conns := a.byHost[c.host]
	i := slices.Index(conns, c)
	if i < 0 {
		return
	}
	a.count--
	if len(conns) == 1 {
		delete(a.byHost, c.host)
		return
	}
	a.byHost[c.host] = slices.Delete(conns, i, i+1)
}

// anonymousConn fails after maxAnonymousBytes, and leaves its set when it is closed.
type anonymousConn struct {
	net.Conn
	state  *connection
	set    *anonymousConns
	host   string
	unread int // bytes that the client may still send; gRPC reads in one goroutine
}

func (c *anonymousConn) Read(p []byte) (int, error) {
	if c.unread == 0 {
		return 0, errAnonymousBytes
	}
	n, err := c.Conn.Read(p[:min(len(p), c.unread)])
	c.unread -= n
	return n, err
}

func (c *anonymousConn) Close() error {
	c.state.markClosed()
	c.set.mu.Lock()
	c.set.remove(c)
	c.set.mu.Unlock()
	return c.Conn.Close()
}
