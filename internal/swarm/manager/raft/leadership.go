package raft

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/skep/skep/internal/lib/wake"
)

// Leadership returns a channel that receives true after this member's store has started to lead,
// and false when that ends. The values alternate, starting with true; an end is sent even if this
// member leads again by then. The channel is closed when the node stops, which also ends
// leadership.
func (n *Node) Leadership() <-chan bool { return n.leadership.changes }

// leadership delivers changes to a receiver that may be slow.
type leadership struct {
	changes chan bool // closed by run

	mu      sync.Mutex // guards the fields below
	leading bool       // current state
	ended   bool       // leadership has ended since the last value was sent
	changed wake.Signal
	quit    chan struct{} // closed by close
}

func newLeadership() *leadership {
	return &leadership{changes: make(chan bool), changed: wake.New(), quit: make(chan struct{})}
}

func (l *leadership) set(leads bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leading = leads
	l.ended = l.ended || !leads
	l.changed.Notify()
}

// run sends changes until close is called.
func (l *leadership) run() {
	defer close(l.changes)
	last := false
	for {
		l.mu.Lock()
		due := l.leading != last || last && l.ended
		next := !last
		if !last {
			l.ended = false
		}
		l.mu.Unlock()
		if !due {
			select {
			case <-l.changed:
				continue
			case <-l.quit:
				return
			}
		}
		select {
		case l.changes <- next:
			last = next
		case <-l.changed:
		case <-l.quit:
			return
		}
	}
}

func (l *leadership) close() { close(l.quit) }

// Leads reports whether this member is the leader and its store accepts changes.
func (n *Node) Leads() bool { return n.status.Load().leading }

// LeaderConn implements rpc.Leader. It returns a connection to the leader, or self if this manager
// leads. The connection is closed when that manager is no longer the leader.
func (n *Node) LeaderConn(ctx context.Context) (conn *grpc.ClientConn, self bool, err error) {
	s := n.status.Load()
	switch {
	case s.leading:
		return nil, true, nil
	case s.leader == 0 || s.leader == n.cfg.Me.GetRaftId() || s.stopped:
		return nil, false, ErrNoLeader
	}
	conn, err = n.leader.get(ctx, n, s.leader)
	return conn, false, err
}

// leaderConn is the shared connection for requests that are forwarded to the leader.
type leaderConn struct {
	closing sync.WaitGroup // grows only until closed is set

	mu     sync.Mutex // guards the fields below
	id     uint64
	addr   string
	conn   *grpc.ClientConn // nil if there is none
	closed bool
}

func (l *leaderConn) get(ctx context.Context, n *Node, id uint64) (*grpc.ClientConn, error) {
	addr := n.transport.Addr(id)
	if addr == "" {
		return nil, ErrNoLeader
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, ErrStopped
	}
	// A leader that moves to another address keeps its connections.
	if l.conn != nil && l.id == id && (l.addr == addr || l.conn.GetState() == connectivity.Ready) {
		return l.conn, nil
	}
	conn, err := n.cfg.Dial(ctx, addr) // connects with the first call
	if err != nil {
		return nil, err
	}
	l.drop()
	l.id, l.addr, l.conn = id, addr, conn
	return conn, nil
}

// drop closes the connection in the background: that takes seconds if the other machine doesn't
// respond. The caller must hold mu.
func (l *leaderConn) drop() {
	if conn := l.conn; conn != nil {
		l.conn = nil
		l.closing.Go(func() { _ = conn.Close() }) // the only error is that it was closed before
	}
}

// removalGrace is how long the connection stays open after this member was removed. If the request for
// that came through this member, the leader's response may still be on its way.
const removalGrace = 500 * time.Millisecond

// run closes the connection as soon as the leader changes, so that calls to the old one fail at
// once.
func (l *leaderConn) run(ctx context.Context, n *Node) {
	defer l.closing.Wait()
	for {
		changed := n.changed.Next()
		leader := n.status.Load().leader
		l.mu.Lock()
		if l.id != leader {
			l.drop()
		}
		l.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			l.close(errors.Is(context.Cause(ctx), ErrRemoved))
			return
		}
	}
}

func (l *leaderConn) close(removed bool) {
	l.mu.Lock()
	l.closed = true
	wait := removed && l.conn != nil
	l.mu.Unlock()
	if wait {
		time.Sleep(removalGrace)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.drop()
}
