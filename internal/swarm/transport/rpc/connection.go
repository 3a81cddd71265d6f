package rpc

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/skep/skep/internal/swarm/transport/ca"
)

const (
	// maxCalls is how many concurrent calls one connection may have, unless it is a manager's.
	maxCalls = 256
	// closeGrace lets responses reach the client before its connection is closed.
	closeGrace = 100 * time.Millisecond
)

var errTooManyCalls = status.Errorf(codes.ResourceExhausted,
	"more than %d concurrent calls on one connection", maxCalls)

// connection is the state that all calls over one connection share.
type connection struct {
	peer   *ca.Peer // nil without a client certificate
	level  credentials.SecurityLevel
	socket net.Conn // below TLS; nil on a Pipe
	// anonymous is set if the client was no node of the swarm when it connected.
	anonymous bool
	calls     atomic.Int32 // in progress
	begun     atomic.Int32 // since it was opened; counted only if anonymous is set

	mu       sync.Mutex  // guards the fields below
	closer   *time.Timer // closes socket at deadline; nil if there is none
	deadline time.Time
	closed   bool
	streams  map[*authorizedStream]struct{}
}

// connectionOf returns the connection of a call, or nil for a call within the process.
func connectionOf(ctx context.Context) *connection {
	if p, ok := peer.FromContext(ctx); ok {
		c, _ := p.AuthInfo.(*connection)
		return c
	}
	return nil
}

// PeerFrom returns the client certificate of the connection that the call of ctx came over, or nil.
// For a forwarded call it is that of the forwarding manager.
func PeerFrom(ctx context.Context) *ca.Peer {
	if c := connectionOf(ctx); c != nil {
		return c.peer
	}
	return nil
}

// AuthType and GetCommonAuthInfo implement credentials.AuthInfo.
func (c *connection) AuthType() string { return "tls" }
func (c *connection) GetCommonAuthInfo() credentials.CommonAuthInfo {
	return credentials.CommonAuthInfo{SecurityLevel: c.level}
}

// closeIn closes the connection after d, unless it has an earlier deadline. It uses a timer, because
// gRPC resets the deadlines of the socket.
func (c *connection) closeIn(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at := time.Now().Add(d)
	switch {
	case c.closed:
	case c.closer == nil:
		c.deadline, c.closer = at, time.AfterFunc(d, func() { _ = c.socket.Close() })
	case at.Before(c.deadline):
		c.deadline = at
		c.closer.Reset(d)
	}
}

// markClosed stops the timer of a connection that was closed.
func (c *connection) markClosed() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	if c.closer != nil {
		c.closer.Stop()
	}
}

// beginCall counts a call, or returns an error if there are too many. The caller must call endCall
// in either case.
func (s *Server) beginCall(c *connection) error {
	concurrent := c.calls.Add(1)
	if c.anonymous && c.begun.Add(1) > maxAnonymousCalls {
		c.closeIn(closeGrace)
		return errAnonymousCalls
	}
	if concurrent > maxCalls && (c.peer == nil || c.peer.Role != managerRole || s.cfg.Demoted(c.peer.NodeID)) {
		return errTooManyCalls
	}
	return nil
}

func (c *connection) endCall() { c.calls.Add(-1) }
