package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/skep/skep/internal/ca"
	"github.com/skep/skep/internal/tlsbatch"
)

// maxCalls is how many concurrent calls one connection may have, unless it is a manager's.
const maxCalls = 256

// serverCredentials sets up accepted connections: with TLS, or without on a Pipe, which stays within
// the process.
type serverCredentials struct {
	config     *tls.Config
	server     ServerConfig
	handshakes *handshakeQueue
}

func newServerCredentials(cfg ServerConfig) *serverCredentials {
	config := cfg.Identity.ServerTLS()
	for protocol := range cfg.Others {
		config.NextProtos = append(config.NextProtos, protocol)
	}
	return &serverCredentials{config: config, server: cfg, handshakes: newHandshakeQueue()}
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
	other := h.server.Others[state.NegotiatedProtocol]
	if p := state.NegotiatedProtocol; p != "" && p != "h2" && other == nil {
		_ = raw.Close()
		return nil, nil, errors.New("the client speaks " + p + " instead of HTTP/2")
	}
	c := &connection{level: credentials.PrivacyAndIntegrity}
	c.subject, c.authenticated = ca.PeerSubject(state)
	if other != nil && !h.isMember(c) {
		_ = raw.Close()
		return nil, nil, errors.New("only nodes of this swarm may use " + state.NegotiatedProtocol)
	}
	if len(state.PeerCertificates) == 0 {
		return conn, c, nil
	}
	// A connection is closed when its client certificate expires. Clients that have renewed theirs
	// reconnect.
	expires := time.Until(state.PeerCertificates[0].NotAfter)
	expiring := &expiringConn{Conn: conn, expiry: time.AfterFunc(expires, func() { _ = raw.Close() })}
	if other != nil {
		other(expiring, c.subject.NodeID)
		return nil, nil, credentials.ErrConnDispatched
	}
	return expiring, c, nil
}

// isMember authorizes connections of other protocols. gRPC calls are authorized one by one instead.
func (h *serverCredentials) isMember(c *connection) bool {
	return c.authenticated && c.subject.ClusterID == h.server.Identity.Subject().ClusterID && !h.server.Blocked(c.subject.NodeID)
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

type expiringConn struct {
	*tlsbatch.Conn
	expiry *time.Timer
}

func (c *expiringConn) Close() error {
	c.expiry.Stop()
	return c.Conn.Close()
}

// connection is the state that all calls over one connection share.
type connection struct {
	subject       ca.Subject
	authenticated bool // else subject is empty
	level         credentials.SecurityLevel
	calls         atomic.Int32
}

// AuthType and GetCommonAuthInfo implement credentials.AuthInfo.
func (c *connection) AuthType() string { return "tls" }
func (c *connection) GetCommonAuthInfo() credentials.CommonAuthInfo {
	return credentials.CommonAuthInfo{SecurityLevel: c.level}
}

func (c *connection) isManager() bool { return c.authenticated && c.subject.Role == managerRole }

// acquire counts a new call, or reports false if there are too many.
func (c *connection) acquire() bool {
	if c.calls.Add(1) > maxCalls {
		c.calls.Add(-1)
		return false
	}
	return true
}

func (c *connection) release() { c.calls.Add(-1) }

func connectionOf(ctx context.Context) *connection {
	if p, ok := peer.FromContext(ctx); ok {
		c, _ := p.AuthInfo.(*connection)
		return c
	}
	return nil
}
