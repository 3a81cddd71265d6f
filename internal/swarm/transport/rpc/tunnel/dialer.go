package tunnel

import (
	"bufio"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/lib/wake"
)

const (
	// controlTimeout is how long Dial waits for a node without a control connection: running nodes
	// reconnect to a restarted manager within that time.
	controlTimeout = 3 * time.Second
	// connTimeout is how long a node may take to connect.
	connTimeout = 10 * time.Second
	// maxPendingHello is the number of connections that have not sent their first line yet.
	maxPendingHello = 4096
)

// ErrNotConnected means that a node is unreachable because it has no control connection to this
// manager.
var ErrNotConnected = errdefs.ErrUnavailable.WithMessage("the node has no control connection to this manager, so its engine is not reachable")

var (
	errFull = errdefs.ErrUnavailable.WithMessage("the node has reached the maximum number of connections with this manager: end some streams, and try again")
	errSlow = errdefs.ErrUnavailable.WithMessage(fmt.Sprintf("the node did not connect within %s", connTimeout))
	errLost = errdefs.ErrUnavailable.WithMessage("the node's connection to this manager was lost")
)

// Dialer is the manager's side: it connects to the engines of nodes.
type Dialer struct {
	// blocked reports whether a node was removed from the swarm.
	blocked  func(nodeID string) bool
	ctx      context.Context
	cancel   context.CancelFunc
	handlers sync.WaitGroup

	mu           sync.Mutex
	pendingHello int                     // connections without a first line; guarded by mu, like all fields below
	controls     map[string]*controlConn // control connections by node ID
	requests     map[string]*connRequest // by token
	changed      wake.Broadcast          // notified when a node gets a control connection
}

// connRequest is a connection that a node was asked to open.
type connRequest struct {
	nodeID  string
	control *controlConn
	// result receives the connection, or is closed without one, and then why has the reason. The
	// goroutine that removes the request from the Dialer does either.
	result chan net.Conn
	why    error
}

// NewDialer returns a Dialer without connections. The caller must call Close. Control connections of
// nodes for which blocked returns true are closed; nil blocks none.
func NewDialer(blocked func(nodeID string) bool) *Dialer {
	if blocked == nil {
		blocked = func(string) bool { return false }
	}
	h := &Dialer{blocked: blocked, controls: map[string]*controlConn{}, requests: map[string]*connRequest{}}
	h.ctx, h.cancel = context.WithCancel(context.Background())
	return h
}

// Close closes all control connections. Other connections are kept.
func (h *Dialer) Close() {
	h.mu.Lock()
	h.cancel()
	h.mu.Unlock()
	h.handlers.Wait()
}

// HandleConn takes ownership of a connection from the node that its certificate names. It does
// not block.
func (h *Dialer) HandleConn(conn net.Conn, nodeID string) {
	h.mu.Lock()
	if h.pendingHello >= maxPendingHello || h.ctx.Err() != nil {
		h.mu.Unlock()
		conn.Close()
		return
	}
	h.pendingHello++
	h.handlers.Add(1) // with mu held, as Close ends ctx
	h.mu.Unlock()
	go func() {
		defer h.handlers.Done()
		h.handleHello(conn, nodeID)
	}()
}

func (h *Dialer) handleHello(conn net.Conn, nodeID string) {
	late := time.AfterFunc(helloTimeout, func() { conn.Close() })
	ended := context.AfterFunc(h.ctx, func() { conn.Close() })
	read := bufio.NewReaderSize(conn, 512)
	greeting, err := readMessage(read)
	inTime := late.Stop() && ended()
	h.mu.Lock()
	h.pendingHello--
	h.mu.Unlock()
	token, isConn := strings.CutPrefix(greeting, helloStream)
	switch {
	case err != nil || !inTime:
		conn.Close()
	case isConn:
		// A node sends nothing before it receives a request, so only the first line was buffered.
		if w := h.takeRequest(token, nodeID); w == nil || read.Buffered() > 0 {
			conn.Close() // the request has timed out, or was sent to another node
			if w != nil {
				w.fail(errLost)
			}
		} else {
			w.result <- conn
		}
	case greeting == helloControl:
		h.serveControl(newControlConn(conn, read), nodeID)
	default:
		conn.Close()
	}
}

// serveControl registers a control connection and serves it until it breaks.
func (h *Dialer) serveControl(l *controlConn, nodeID string) {
	h.mu.Lock()
	if old := h.controls[nodeID]; old != nil {
		old.conn.Close() // the node has reconnected, so the old connection is broken
	}
	h.controls[nodeID] = l
	h.changed.Notify()
	h.mu.Unlock()
	_ = l.run(h.ctx, func() bool { return !h.blocked(nodeID) }, func(token string) {
		if w := h.takeRequest(token, nodeID); w != nil {
			w.fail(errFull)
		}
	})
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.controls[nodeID] == l {
		delete(h.controls, nodeID)
	}
	for token, w := range h.requests {
		if w.control == l {
			delete(h.requests, token)
			w.fail(errLost)
		}
	}
}

// takeRequest removes and returns the request with this token if it was sent to this node.
func (h *Dialer) takeRequest(token, nodeID string) *connRequest {
	h.mu.Lock()
	defer h.mu.Unlock()
	w := h.requests[token]
	if w == nil || w.nodeID != nodeID {
		return nil
	}
	delete(h.requests, token)
	return w
}

func (w *connRequest) fail(why error) {
	w.why = why
	close(w.result)
}

// Dial connects to a node's engine.
func (h *Dialer) Dial(ctx context.Context, nodeID string) (net.Conn, error) {
	l, err := h.awaitControl(ctx, nodeID)
	if err != nil {
		return nil, err
	}
	token := rand.Text()
	w := &connRequest{nodeID: nodeID, control: l, result: make(chan net.Conn, 1)}
	h.mu.Lock()
	if h.controls[nodeID] != l {
		h.mu.Unlock()
		return nil, errLost
	}
	h.requests[token] = w
	h.mu.Unlock()
	late := time.NewTimer(connTimeout)
	defer late.Stop()
	if err := l.send(token); err == nil {
		select {
		case conn, ok := <-w.result:
			if !ok {
				return nil, w.why
			}
			return conn, nil
		case <-late.C:
			err = errSlow
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
		if h.takeRequest(token, nodeID) != nil {
			return nil, err
		}
		// The connection may have arrived at the last moment.
		if conn, ok := <-w.result; ok {
			conn.Close()
		}
		return nil, err
	}
	h.takeRequest(token, nodeID)
	return nil, errLost
}

// awaitControl returns a node's control connection, and waits up to controlTimeout for one.
func (h *Dialer) awaitControl(ctx context.Context, nodeID string) (*controlConn, error) {
	var late <-chan time.Time
	for {
		h.mu.Lock()
		l, changed := h.controls[nodeID], h.changed.Next()
		h.mu.Unlock()
		if l != nil {
			return l, nil
		}
		if late == nil {
			timer := time.NewTimer(controlTimeout)
			defer timer.Stop()
			late = timer.C
		}
		select {
		case <-changed:
		case <-late:
			return nil, ErrNotConnected
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}
