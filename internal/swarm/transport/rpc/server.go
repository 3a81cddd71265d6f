package rpc

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"net"
	"runtime/debug"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/audit"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

const (
	// maxMessage is the maximum size of a message in bytes; snapshots are sent in chunks.
	maxMessage = 4 << 20
	// window is the flow control window in bytes. A fixed size avoids the bandwidth probes that gRPC
	// would otherwise send with nearly every message.
	window = 4 << 20
	// maxHeaders is the maximum size of a call's headers in bytes.
	maxHeaders = 32 << 10
	// maxStreams bounds the streams of one connection. Managers forward the sessions of thousands of
	// nodes to the leader over a single one; other nodes are limited to maxCalls.
	maxStreams = 100_000
	// handshakeTimeout bounds the setup of an accepted connection.
	handshakeTimeout = 30 * time.Second
	// idleTimeout is how long a connection without calls stays open.
	idleTimeout = 10 * time.Minute
	// keepaliveTime and keepaliveTimeout detect connections whose peer has vanished.
	keepaliveTime    = 15 * time.Second
	keepaliveTimeout = 10 * time.Second
)

// Leader finds the manager that leads.
type Leader interface {
	// LeaderConn returns a connection to the leader, which the caller must not close, or self if
	// this manager leads. It does not block. An error means that no leader is known at present;
	// callers retry.
	//
	// Implementations should close the connection once that manager no longer leads, so that pending
	// calls fail.
	LeaderConn(ctx context.Context) (conn *grpc.ClientConn, self bool, err error)
}

// ServerConfig configures a server. Identity is required.
type ServerConfig struct {
	Identity *ca.Identity
	// Blocked reports whether a node was removed from the swarm, which revokes its certificates. It
	// is called for each call. Nil blocks no node.
	Blocked func(nodeID string) bool
	// Superseded reports whether a rotation of the root has revoked a certificate. It is called for
	// each call. Nil revokes none.
	Superseded func(*ca.Peer) bool
	// Demoted reports whether a node with a manager's certificate is known to be no manager; such a
	// certificate may be valid for months. It keeps the rights of a worker. Nil means that no node was
	// demoted.
	Demoted func(nodeID string) bool
	// Leader is nil if this server serves all methods itself.
	Leader Leader
	// LeaderWait is how long calls wait for a leader. Zero means 5 seconds: longer than an election,
	// and no longer than nodes wait for a response.
	LeaderWait time.Duration
	// Others handle connections of nodes that negotiate a protocol other than gRPC's, by ALPN name.
	// A handler owns the connection and must not block.
	Others map[string]func(conn net.Conn, nodeID string)
	// Audit receives changes, joins, reads of credentials, and refusals of these; nil for none.
	Audit  *audit.Log
	Logger *slog.Logger
}

// Server is a grpc.Server that enforces the rules of this package. Register services with their
// generated Register functions.
type Server struct {
	*grpc.Server
	cfg    ServerConfig
	local  bool
	direct map[string]directMethod // methods of the Control service, by full name
	// The open connections; a local server tracks none.
	members   *memberConns
	anonymous *anonymousConns
}

// NewServer returns the server for the port where nodes and other managers connect.
func NewServer(cfg ServerConfig) *Server { return newServer(cfg, false) }

// NewLocalServer returns the server for the control socket and for a [Pipe]. Clients use TLS without
// a certificate: every client that can open the socket has this manager's identity.
func NewLocalServer(cfg ServerConfig) *Server { return newServer(cfg, true) }

func newServer(cfg ServerConfig, local bool) *Server {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	cfg.LeaderWait = cmp.Or(cfg.LeaderWait, 5*time.Second)
	if cfg.Blocked == nil {
		cfg.Blocked = func(string) bool { return false }
	}
	if cfg.Demoted == nil {
		cfg.Demoted = func(string) bool { return false }
	}
	if cfg.Superseded == nil {
		cfg.Superseded = func(*ca.Peer) bool { return false }
	}
	s := &Server{
		cfg: cfg, local: local, direct: map[string]directMethod{},
		members: &memberConns{open: map[*connection]struct{}{}}, anonymous: newAnonymousConns(maxAnonymousConns),
	}
	options := []grpc.ServerOption{
		grpc.Creds(newServerCredentials(s)),
		grpc.ForceServerCodecV2(newServerCodec()),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.MaxRecvMsgSize(maxMessage),
		grpc.MaxSendMsgSize(math.MaxInt32),
		grpc.MaxHeaderListSize(maxHeaders),
		grpc.MaxConcurrentStreams(maxStreams),
		// Thousands of nodes stay connected and send little.
		grpc.ReadBufferSize(0), // TLS has a buffer
		grpc.WriteBufferSize(tlsRecord),
		grpc.StaticStreamWindowSize(window),
		grpc.StaticConnWindowSize(window),
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: idleTimeout, Time: keepaliveTime, Timeout: keepaliveTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}),
	}
	s.Server = grpc.NewServer(options...)
	return s
}

// Serve implements grpc.Server.
func (s *Server) Serve(l net.Listener) error {
	if p, ok := l.(*Pipe); ok && s.local {
		p.server.Store(s)
		defer p.server.Store(nil)
	}
	return s.Server.Serve(l)
}

// RegisterService registers impl under this package's rules. All methods are served as streams,
// which look the same on the wire, so that a call can be forwarded to the leader without decoding
// it.
func (s *Server) RegisterService(desc *grpc.ServiceDesc, impl any) {
	guarded := grpc.ServiceDesc{ServiceName: desc.ServiceName, HandlerType: desc.HandlerType, Metadata: desc.Metadata}
	for _, m := range desc.Methods {
		method := "/" + desc.ServiceName + "/" + m.MethodName
		if desc.ServiceName == swarmv1.Control_ServiceDesc.ServiceName {
			s.direct[method] = directMethod{impl, m.Handler}
		}
		guarded.Streams = append(guarded.Streams, grpc.StreamDesc{
			StreamName:    m.MethodName,
			ServerStreams: true,
			Handler:       s.audited(method, s.wrap(method, grpc.StreamDesc{Handler: unaryHandler(m)})),
		})
	}
	for _, m := range desc.Streams {
		method := "/" + desc.ServiceName + "/" + m.StreamName
		m.Handler = s.audited(method, s.wrap(method, m))
		guarded.Streams = append(guarded.Streams, m)
	}
	s.Server.RegisterService(&guarded, impl)
}

func unaryHandler(m grpc.MethodDesc) grpc.StreamHandler {
	return func(impl any, stream grpc.ServerStream) error {
		answer, err := m.Handler(impl, stream.Context(), stream.RecvMsg, nil)
		if err != nil {
			return err
		}
		return stream.SendMsg(answer)
	}
}

// wrap authorizes each call, and forwards it if only the leader serves the method.
//
// Each node keeps several streams open. So the checks return before the handler is called: with their frames on
// the stack of each stream's goroutine, that would need twice the memory.
func (s *Server) wrap(method string, desc grpc.StreamDesc) grpc.StreamHandler {
	return func(impl any, raw grpc.ServerStream) (err error) {
		defer s.recoverPanic(method, &err)
		c := &call{method: method, manyRequests: desc.ClientStreams, leader: s.cfg.Leader, wait: s.cfg.LeaderWait}
		conn := connectionOf(raw.Context())
		if !s.local {
			defer conn.endCall()
			if err := s.beginCall(conn); err != nil {
				return err
			}
		}
		if err := s.identifyCall(c, raw); err != nil {
			return err
		}
		defer c.freeRequest()
		// Other calls are short, and one of them may be the caller's own demotion.
		if !s.local && (desc.ClientStreams || desc.ServerStreams) {
			defer conn.track(c.authorizedStream)()
		}
		local, err := s.route(c)
		if local != nil {
			err = desc.Handler(impl, local)
		}
		return cmp.Or(c.revocation(), err)
	}
}

// identifyCall identifies the caller, and gives c its stream.
func (s *Server) identifyCall(c *call, raw grpc.ServerStream) error {
	rule, known := rules[c.method]
	if !known {
		return status.Errorf(codes.PermissionDenied, "%s has no access rule", c.method)
	}
	caller, forwarded, err := s.identify(raw.Context())
	if err != nil {
		return err
	}
	c.authorizedStream = &authorizedStream{ServerStream: raw, ctx: WithCaller(raw.Context(), caller), rule: rule}
	c.forwarded = forwarded
	return nil
}

// route checks the caller's role, and returns the stream for this manager's handler. Without one, the call has ended
// with err: it was refused, or forwarded to the leader.
func (s *Server) route(c *call) (local grpc.ServerStream, err error) {
	if err := s.checkRole(c.rule, CallerFrom(c.ctx)); err != nil {
		if errors.Is(err, errNotMember) {
			c.SetTrailer(metadata.Pairs(statusKey, statusNotMember)) // else the forwarder would retry
		}
		return nil, err
	}
	if !c.rule.leader || s.cfg.Leader == nil {
		return c.authorizedStream, nil
	}
	local, err = c.reachLeader()
	if local == nil {
		return nil, err
	}
	// This manager may have become the leader only now, and know more.
	if err := s.checkRole(c.rule, CallerFrom(c.ctx)); err != nil {
		return nil, err
	}
	return local, nil
}

// recoverPanic turns a panic into an error. It must be deferred.
func (s *Server) recoverPanic(method string, err *error) {
	if r := recover(); r != nil {
		s.cfg.Logger.Error("panic while handling a call", "method", method, "panic", r, "stack", string(debug.Stack()))
		*err = status.Errorf(codes.Internal, "%s failed with an internal error: see the manager's log", method)
	}
}
