package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"net"

	"google.golang.org/grpc/credentials"

	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/rpc/tlsbatch"
)

var errNodesOnly = errors.New("only nodes of this swarm may use other protocols than gRPC")

// serverCredentials sets up accepted connections: with TLS, or without on a Pipe, which stays within
// the process.
type serverCredentials struct {
	config     *tls.Config
	server     *Server
	handshakes *handshakeQueue
}

func newServerCredentials(s *Server) *serverCredentials {
	config := s.cfg.Identity.ServerTLS()
	for protocol := range s.cfg.Others {
		config.NextProtos = append(config.NextProtos, protocol)
	}
	return &serverCredentials{config: config, server: s, handshakes: newHandshakeQueue()}
}

// ServerHandshake does not require an ALPN protocol as gRPC's own credentials do: engines before
// 23.0 offer none once they have renewed their certificate. gRPC sets the deadline of raw.
func (h *serverCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if _, inside := raw.(*pipeConn); inside {
		return raw, &connection{level: credentials.NoSecurity}, nil
	}
	conn := tlsbatch.New(tls.Server, raw, h.config)
	if err := h.handshakes.run(conn.Handshake); err != nil {
		_ = raw.Close()
		return nil, nil, err
	}
	state := conn.ConnectionState()
	other := h.server.cfg.Others[state.NegotiatedProtocol]
	if p := state.NegotiatedProtocol; p != "" && p != "h2" && other == nil {
		_ = raw.Close()
		return nil, nil, errors.New("the client speaks " + p + " instead of HTTP/2")
	}
	c := &connection{level: credentials.PrivacyAndIntegrity, peer: ca.PeerOf(state), socket: raw}
	switch {
	case h.server.local:
		return conn, c, nil
	case other == nil && !h.server.isMember(c.peer):
		return h.server.anonymous.add(conn, c), c, nil
	case other == nil:
		return h.server.members.add(conn, c), c, nil
	case c.peer == nil:
		_ = raw.Close()
		return nil, nil, errNodesOnly
	}
	// Other protocols have no calls to authorize. The check follows add, so that no Recheck is missed.
	accepted := h.server.members.add(conn, c)
	if h.server.isRevoked(c.peer) {
		_ = accepted.Close()
		return nil, nil, errNodesOnly
	}
	other(accepted, c.peer.NodeID)
	return nil, nil, credentials.ErrConnDispatched
}

// isMember reports whether p, which may be nil, is a node of this swarm.
func (s *Server) isMember(p *ca.Peer) bool {
	return p != nil && p.ClusterID == s.cfg.Identity.Subject().ClusterID && !s.cfg.Blocked(p.NodeID)
}

// ClientHandshake always fails.
func (h *serverCredentials) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("server credentials cannot open connections")
}

// Info implements credentials.TransportCredentials.
func (h *serverCredentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// Clone returns h itself, which is safe to share.
func (h *serverCredentials) Clone() credentials.TransportCredentials { return h }

// OverrideServerName does nothing: servers need no server name.
func (h *serverCredentials) OverrideServerName(string) error { return nil }
