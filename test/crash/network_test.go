package crash_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// network connects managers by name. It drops everything that a manager sends after its power was
// cut.
type network struct {
	mu        sync.Mutex // guards the fields below
	listeners map[string]*bufconn.Listener
	down      map[string]bool
	conns     map[*wire]bool
}

// wire is a connection between two managers.
type wire struct {
	net.Conn
	network  *network
	from, to string
}

func newNetwork() *network {
	return &network{listeners: map[string]*bufconn.Listener{}, down: map[string]bool{}, conns: map[*wire]bool{}}
}

func (n *network) listen(name string) net.Listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[name] = bufconn.Listen(256 << 10)
	return n.listeners[name]
}

func (n *network) connect(ctx context.Context, from, to string) (net.Conn, error) {
	n.mu.Lock()
	listener, unreachable := n.listeners[to], n.down[from] || n.down[to]
	n.mu.Unlock()
	if listener == nil || unreachable {
		return nil, errors.New("no route to " + to)
	}
	conn, err := listener.DialContext(ctx)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.down[from] || n.down[to] {
		conn.Close()
		return nil, errors.New("no route to " + to)
	}
	w := &wire{Conn: conn, network: n, from: from, to: to}
	n.conns[w] = true
	return w, nil
}

func (w *wire) Close() error {
	w.network.mu.Lock()
	delete(w.network.conns, w)
	w.network.mu.Unlock()
	return w.Conn.Close()
}

// cut isolates a manager until reconnect.
func (n *network) cut(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.down[name] = true
	for w := range n.conns {
		if w.from == name || w.to == name {
			w.Conn.Close()
			delete(n.conns, w)
		}
	}
}

func (n *network) mend(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.down[name] = false
}

const callerKey = "name"

// dialer returns the Dial function of one manager.
func (n *network) dialer(from string) func(context.Context, string) (*grpc.ClientConn, error) {
	as := func(ctx context.Context) context.Context {
		return metadata.AppendToOutgoingContext(ctx, callerKey, from)
	}
	return func(_ context.Context, to string) (*grpc.ClientConn, error) {
		return grpc.NewClient("passthrough:///"+to,
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, to string) (net.Conn, error) { return n.connect(ctx, from, to) }),
			// Managers restart quickly in this test.
			grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: time.Minute, Backoff: backoff.Config{BaseDelay: 5 * time.Millisecond, Multiplier: 1.5, MaxDelay: 50 * time.Millisecond}}),
			grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
				return call(as(ctx), method, req, reply, cc, opts...)
			}),
			grpc.WithStreamInterceptor(func(ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, call grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
				return call(as(ctx), d, cc, method, opts...)
			}))
	}
}

// newServer returns a server that trusts the callers' names.
func newServer() *grpc.Server {
	identify := func(ctx context.Context) context.Context {
		c := rpc.Caller{Role: swarmv1.NodeRole_MANAGER}
		if md, _ := metadata.FromIncomingContext(ctx); len(md[callerKey]) > 0 {
			c.NodeID = md[callerKey][0]
			c.Addr = c.NodeID
		}
		return rpc.WithCaller(ctx, c)
	}
	return grpc.NewServer(
		grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, h grpc.UnaryHandler) (any, error) {
			return h(identify(ctx), req)
		}),
		grpc.StreamInterceptor(func(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, h grpc.StreamHandler) error {
			return h(srv, identified{s, identify(s.Context())})
		}))
}

type identified struct {
	grpc.ServerStream
	ctx context.Context
}

func (s identified) Context() context.Context { return s.ctx }
