package rpc

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/rpc/tlsbatch"
)

// Recheck authorizes open connections and streams again. It closes the connections of certificates
// that were revoked, and ends the streams that their callers could no longer open. It must be called
// whenever the results of Blocked, Superseded or Demoted may have changed.
func (s *Server) Recheck() {
	for _, c := range s.members.list() {
		if s.isRevoked(c.peer) {
			c.closeIn(closeGrace)
			continue
		}
		for _, stream := range c.openStreams() {
			if err := s.checkRole(stream.rule, CallerFrom(stream.ctx)); err != nil {
				stream.cancel(&revokedError{err})
			}
		}
	}
}

func (s *Server) isRevoked(p *ca.Peer) bool { return !s.isMember(p) || s.cfg.Superseded(p) }

// memberConns is the set of open connections of the swarm's nodes.
type memberConns struct {
	mu   sync.Mutex // guards open
	open map[*connection]struct{}
}

// add returns conn as a member of the set. It is closed when its client certificate expires: clients
// that have renewed theirs reconnect.
func (m *memberConns) add(conn *tlsbatch.Conn, c *connection) *memberConn {
	c.closeIn(time.Until(c.peer.Leaf().NotAfter))
	m.mu.Lock()
	defer m.mu.Unlock()
	m.open[c] = struct{}{}
	return &memberConn{Conn: conn, state: c, set: m}
}

func (m *memberConns) list() []*connection {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Collect(maps.Keys(m.open))
}

// memberConn leaves its set when it is closed.
type memberConn struct {
	*tlsbatch.Conn
	state *connection
	set   *memberConns
}

func (c *memberConn) Close() error {
	c.state.markClosed()
	c.set.mu.Lock()
	delete(c.set.open, c.state)
	c.set.mu.Unlock()
	return c.Conn.Close()
}

// authorizedStream is a stream with the caller in its context. No message passes once it is revoked.
type authorizedStream struct {
	grpc.ServerStream
	ctx    context.Context
	rule   rule
	cancel context.CancelCauseFunc // nil unless it is tracked
}

// revokedError is the cause with which Recheck cancels a stream.
type revokedError struct{ error }

// track lets Recheck revoke the stream until untrack is called.
func (c *connection) track(s *authorizedStream) (untrack func()) {
	s.ctx, s.cancel = context.WithCancelCause(s.ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.streams == nil {
		c.streams = map[*authorizedStream]struct{}{}
	}
	c.streams[s] = struct{}{}
	return func() {
		s.cancel(nil)
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.streams, s)
	}
}

func (c *connection) openStreams() []*authorizedStream {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.streams))
}

// revocation returns why the stream was revoked, or nil.
func (s *authorizedStream) revocation() error {
	if s.ctx.Err() == nil {
		return nil
	}
	if revoked, ok := context.Cause(s.ctx).(*revokedError); ok {
		return revoked.error
	}
	return nil
}

func (s *authorizedStream) Context() context.Context { return s.ctx }

func (s *authorizedStream) SendMsg(m any) error {
	if err := s.revocation(); err != nil {
		return err
	}
	return s.ServerStream.SendMsg(m)
}

func (s *authorizedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	return s.revocation()
}
