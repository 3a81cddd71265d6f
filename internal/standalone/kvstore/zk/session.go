package zk

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"
)

// smallResponse is the maximum size of requests, and of responses where only single nodes and queues
// are read. The client library allocates buffers of this size for each session, or of 1.5 MiB where
// larger responses are allowed.
const smallResponse = 256 << 10

// maxCalls is the maximum number of pending calls in a session. The client library has no timeouts,
// so a cancelled call remains pending.
const maxCalls = 64

var errBusy = errors.New("too many pending calls")

// session is one ZooKeeper session; its ephemeral nodes are deleted when it ends. The client library
// reconnects automatically, with a new session if the old one has expired.
type session struct {
	conn   *zk.Conn
	wire   *dialer
	events <-chan zk.Event
	calls  chan struct{} // semaphore of pending calls

	disconnected atomic.Int64 // since when there is no connection, in Unix nanoseconds; 0 while connected

	mu      sync.Mutex // guards the fields below
	closed  bool
	pending sync.WaitGroup // pending calls; none starts after closed is set
}

// startSession starts a session without waiting for a connection. largest is the maximum size of a
// response in bytes. onEvent must not block; it may be nil.
func startSession(servers []string, timeout time.Duration, largest int, onEvent func(zk.Event)) (*session, error) {
	w := newDialer(timeout)
	s := &session{wire: w, calls: make(chan struct{}, maxCalls)}
	s.disconnected.Store(time.Now().UnixNano())
	notice := func(e zk.Event) {
		switch {
		case e.Type != zk.EventSession:
		case e.State == zk.StateHasSession:
			s.disconnected.Store(0)
		default:
			s.disconnected.CompareAndSwap(0, time.Now().UnixNano())
		}
		if onEvent != nil {
			onEvent(e)
		}
	}
	conn, events, err := zk.Connect(servers, timeout,
		zk.WithDialer(w.dial),
		zk.WithHostProvider(&hostProvider{}),
		zk.WithLogger(noLogger{}),
		zk.WithLogInfo(false),
		zk.WithMaxBufferSize(largest),
		zk.WithMaxConnBufferSize(smallResponse),
		zk.WithEventCallback(notice))
	if err != nil {
		return nil, err
	}
	s.conn, s.events = conn, events
	return s, nil
}

// disconnectedFor reports whether the session has been without a connection for this long. It must
// then be replaced: servers that have lost their data silently reject a session that has seen later
// transactions, and the client library would retry forever.
func (s *session) disconnectedFor(after time.Duration) bool {
	apart := s.disconnected.Load()
	return apart != 0 && time.Since(time.Unix(0, apart)) > after
}

// negotiated returns the session timeout that the server has set, or zero before its first response.
func (s *session) negotiated() time.Duration { return s.wire.negotiated() }

// close closes the session, also on the server if it is reachable. All goroutines of the session
// have ended when it returns.
func (s *session) close() {
	s.mu.Lock()
	first := !s.closed
	s.closed = true
	s.mu.Unlock()
	if first {
		s.conn.Close() // waits up to a second for a response
		s.wire.close() // otherwise the library would keep reading from a server that hangs
	}
	for range s.events {
		// Until it is closed: then the library's loop has ended.
	}
	s.pending.Wait()
}

// beginCall counts a new call, or returns why it cannot start.
func (s *session) beginCall() error {
	select {
	case s.calls <- struct{}{}:
	default:
		return errBusy
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		<-s.calls
		return zk.ErrClosing
	}
	s.pending.Add(1)
	return nil
}

func (s *session) endCall() {
	<-s.calls
	s.pending.Done()
}

// call runs do, which uses the client library, and returns early when ctx is done or after the
// timeout. do then continues in the background until the library returns or the session is closed;
// it must check its context between calls. Its result is discarded.
func call[T any](ctx context.Context, s *session, timeout time.Duration, do func(context.Context, *zk.Conn) (T, error)) (T, error) {
	type answer struct {
		value T
		err   error
	}
	var none T
	if err := s.beginCall(); err != nil {
		return none, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	answers := make(chan answer, 1)
	go func() {
		defer s.endCall()
		value, err := do(ctx, s.conn)
		answers <- answer{value, err}
	}()
	select {
	case a := <-answers:
		return a.value, a.err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// hostProvider rotates through the servers and lets the dialer resolve their names for each attempt:
// the library's own provider resolves them once, and fails immediately if that fails.
type hostProvider struct {
	mu      sync.Mutex // guards what follows
	servers []string
	next    int
	tried   int // attempts since the last connection
}

func (h *hostProvider) Init(servers []string) error {
	h.servers = servers
	return nil
}

func (h *hostProvider) Len() int { return len(h.servers) }

// Next also reports when all servers have been tried: the library then waits.
func (h *hostProvider) Next() (server string, all bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.tried == len(h.servers) {
		h.tried, all = 0, true
	}
	server = h.servers[h.next]
	h.next = (h.next + 1) % len(h.servers)
	h.tried++
	return server, all
}

func (h *hostProvider) Connected() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.tried = 0
}

// noLogger discards log messages, since the library also returns its errors.
type noLogger struct{}

func (noLogger) Printf(string, ...any) {}
