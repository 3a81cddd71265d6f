package simulation

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

const (
	// keepalive is how long a server takes to notice that a client is unreachable.
	keepalive = 15 * time.Second
	// usualLatency is the longest time that a message normally takes.
	usualLatency = 3 * time.Millisecond
)

// network carries messages between machines. It delays them, and drops them between machines that
// are partitioned.
type network struct {
	assignments atomic.Int64 // messages that managers have sent in streams of assignments

	mu      sync.Mutex // guards the fields below
	rng     *rand.Rand
	delay   time.Duration // the longest time that a message takes
	cut     map[[2]string]bool
	blocked map[[2]string]bool // the first machine cannot call the second
	lines   []*connection      // in a map, their order would depend on their addresses
}

func newNetwork(rng *rand.Rand) *network {
	return &network{rng: rng, delay: usualLatency, cut: map[[2]string]bool{}, blocked: map[[2]string]bool{}}
}

// connected reports whether two machines can communicate.
func (n *network) connected(a, b string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.open(a, b)
}

func (n *network) open(a, b string) bool { return !n.cut[[2]string{a, b}] && !n.cut[[2]string{b, a}] }

// partition separates two machines, or connects them again. Connections that were separated stay
// dead.
func (n *network) partition(a, b string, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut[[2]string{a, b}] = cut
	if cut {
		n.kill(func(l *connection) bool { return l.uses(a, b) }, false)
	}
}

// block drops the calls of one machine to another, but not those in the other direction.
func (n *network) block(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.blocked[[2]string{from, to}] = true
	n.kill(func(l *connection) bool { return l.node == from && l.to == to }, false)
}

// mayCall reports whether the calls of one machine reach another.
func (n *network) mayCall(from, to string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.open(from, to) && !n.blocked[[2]string{from, to}]
}

// heal removes all partitions and delays.
func (n *network) heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.cut)
	clear(n.blocked)
	n.delay = usualLatency
}

func (n *network) slow(most time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.delay = most
}

// reset breaks connections in a way that both sides notice.
func (n *network) reset(which func(*connection) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.kill(which, true)
}

func (n *network) kill(which func(*connection) bool, notify bool) {
	var kept []*connection
	for _, l := range n.lines {
		if which(l) {
			l.fail(notify)
		} else {
			kept = append(kept, l)
		}
	}
	n.lines = kept
}

func (n *network) latency() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Duration(n.rng.Int64N(int64(n.delay))) + 1
}

// connection connects a node to a manager, which forwards to the leader what it cannot answer.
type connection struct {
	network  *network
	node, to string
	via      func() (servers, string, <-chan struct{}, error)

	mu     sync.Mutex
	leader string        // to which the last call was forwarded
	broken chan struct{} // closed when both sides know that the connection is dead
	silent bool          // messages are lost, and no side is notified

	serving context.Context // the server's side
	hangUp  context.CancelFunc
}

// servers has the gRPC services of a manager by name.
type servers map[string]service

type service struct {
	desc *grpc.ServiceDesc
	impl any
}

// RegisterService implements grpc.ServiceRegistrar.
func (s servers) RegisterService(desc *grpc.ServiceDesc, impl any) {
	s[desc.ServiceName] = service{desc, impl}
}

// dial connects a node to a manager. via returns the servers that answer there, and a channel that
// is closed when others take over.
func (n *network) dial(node, manager string, via func() (servers, string, <-chan struct{}, error)) (*grpc.ClientConn, *connection, error) {
	l := &connection{network: n, node: node, to: manager, via: via, broken: make(chan struct{})}
	l.serving, l.hangUp = context.WithCancel(context.Background())
	n.mu.Lock()
	n.lines = append(n.lines, l)
	l.silent = !n.open(node, manager) || n.blocked[[2]string{node, manager}]
	n.mu.Unlock()
	// The interceptors never call the next handler, so no real connection is made.
	conn, err := grpc.NewClient("passthrough:///"+manager, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithUnaryInterceptor(func(ctx context.Context, method string, request, answer any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
			return l.invoke(ctx, method, request, answer)
		}),
		grpc.WithStreamInterceptor(func(ctx context.Context, _ *grpc.StreamDesc, _ *grpc.ClientConn, method string, _ grpc.Streamer, _ ...grpc.CallOption) (grpc.ClientStream, error) {
			return newStream(ctx, l, method), nil
		}))
	return conn, l, err
}

func (l *connection) uses(a, b string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, hop := range [][2]string{{l.node, l.to}, {l.to, l.leader}} {
		if hop == [2]string{a, b} || hop == [2]string{b, a} {
			return true
		}
	}
	return false
}

// close is called by the client.
func (l *connection) close() {
	l.network.mu.Lock()
	defer l.network.mu.Unlock()
	l.network.lines = slices.DeleteFunc(l.network.lines, func(other *connection) bool { return other == l })
	l.fail(true)
}

// fail ends all calls. If notify is false, clients wait forever, and servers until they notice.
func (l *connection) fail(notify bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.isBroken():
	case notify && l.silent: // only the client's side knows
		close(l.broken)
	case notify:
		close(l.broken)
		l.hangUp()
	case !l.silent:
		l.silent = true
		time.AfterFunc(keepalive, l.hangUp)
	}
}

func (l *connection) isBroken() bool {
	select {
	case <-l.broken:
		return true
	default:
		return false
	}
}

func (l *connection) isSilent() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.silent
}

var errBroken = status.Error(codes.Unavailable, "connection reset by peer")

// transmit blocks for as long as a message takes in one direction. If the message is lost, it blocks
// until the connection breaks or ctx is done.
func (l *connection) transmit(ctx context.Context) error {
	var arrives <-chan time.Time
	if !l.isSilent() {
		arrives = time.After(l.network.latency())
	}
	select {
	case <-arrives:
		if !l.isSilent() {
			return nil
		}
		select {
		case <-l.broken:
		case <-ctx.Done():
		}
	case <-l.broken:
	case <-ctx.Done():
	}
	if ctx.Err() != nil {
		return status.FromContextError(ctx.Err()).Err()
	}
	return errBroken
}

// call starts the server's side of a call. Its context ends when the client's does, unless the
// connection is silent, and when the answering manager's leadership ends.
func (l *connection) call(ctx context.Context, method string) (service, string, context.Context, context.CancelFunc, error) {
	all, leader, over, err := l.via()
	if err != nil {
		return service{}, "", nil, nil, err
	}
	l.mu.Lock()
	l.leader = leader
	l.mu.Unlock()
	name, method, _ := strings.Cut(strings.TrimPrefix(method, "/"), "/")
	serving, cancel := context.WithCancel(rpc.WithCaller(l.serving, rpc.Caller{
		NodeID: l.node, ClusterID: clusterID, Role: swarmv1.NodeRole_WORKER, Addr: address(l.node) + ":4242", ForwardedBy: l.to,
	}))
	stop := context.AfterFunc(ctx, func() {
		if !l.isSilent() {
			cancel()
		}
	})
	if over != nil {
		go func() {
			select {
			case <-over:
				cancel()
			case <-serving.Done():
			}
		}()
	}
	found, ok := all[name]
	if !ok {
		err = status.Error(codes.Unimplemented, "unknown service "+name)
	}
	return found, method, serving, func() { stop(); cancel() }, err
}

func (l *connection) invoke(ctx context.Context, method string, request, answer any) error {
	if err := l.transmit(ctx); err != nil {
		return err
	}
	to, name, serving, done, err := l.call(ctx, method)
	if done != nil {
		defer done()
	}
	if err != nil {
		return err
	}
	for _, m := range to.desc.Methods {
		if m.MethodName != name {
			continue
		}
		result, err := m.Handler(to.impl, serving, func(into any) error { return transfer(request, into) }, nil)
		if lost := l.transmit(ctx); lost != nil {
			return lost
		}
		if err != nil {
			return asStatus(err)
		}
		return transfer(result, answer)
	}
	return status.Error(codes.Unimplemented, method)
}

func asStatus(err error) error {
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return status.FromContextError(err).Err()
	}
	return status.Convert(err).Err()
}

type decoder interface{ UnmarshalVT([]byte) error }

func encode(m any) ([]byte, error) {
	if e, ok := m.(rpc.Encoded); ok {
		buffers, err := e.Encode()
		if err != nil {
			return nil, err
		}
		defer buffers.Free()
		return buffers.Materialize(), nil
	}
	if e, ok := m.(interface{ MarshalVT() ([]byte, error) }); ok {
		return e.MarshalVT()
	}
	return proto.Marshal(m.(proto.Message))
}

func transfer(from, to any) error {
	data, err := encode(from)
	if err != nil {
		return err
	}
	return to.(decoder).UnmarshalVT(data)
}
