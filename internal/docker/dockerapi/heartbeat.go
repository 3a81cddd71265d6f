package dockerapi

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"

	"github.com/skep/skep/internal/docker/heartbeat"
)

// upgradedConn is a connection with heartbeats. Its requests have the identity of the request that has upgraded it.
type upgradedConn struct {
	*heartbeat.Conn
	upgrade *http.Request
}

// serveHeartbeats upgrades the connection of r, and hands it back to the HTTP server as a new connection. It returns
// when the connection has ended.
//
// The upgrade needs no authorization, because it grants nothing: each later request passes the whole handler, with
// the same timeouts as on a plain connection.
func (s *Server) serveHeartbeats(w http.ResponseWriter, r *http.Request) {
	wire, _, err := http.NewResponseController(w).Hijack() // clients send no frames before the response
	if err != nil {
		return
	}
	s.connections.Add(1)
	defer s.connections.Add(-1)
	defer context.AfterFunc(r.Context(), func() { Disconnect(r) })()
	_, _ = io.WriteString(wire, heartbeat.Accepted) // Run notices a broken connection
	conn := &upgradedConn{heartbeat.New(wire), r}
	server := r.Context().Value(http.ServerContextKey).(*http.Server)
	if err := server.Serve(&singleListener{conn: conn}); errors.Is(err, http.ErrServerClosed) {
		_ = conn.Close()
	}
	conn.Run(wire)
}

// singleListener accepts one connection, and then fails.
type singleListener struct {
	conn     net.Conn
	accepted bool
}

func (l *singleListener) Accept() (net.Conn, error) {
	if l.accepted {
		return nil, net.ErrClosed
	}
	l.accepted = true
	return l.conn, nil
}

func (l *singleListener) Addr() net.Addr { return l.conn.LocalAddr() }
func (l *singleListener) Close() error   { return nil }
