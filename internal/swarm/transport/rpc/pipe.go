package rpc

import (
	"context"
	"net"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// Pipe is an in-process listener. Components beside a manager use it to call its local server with
// this manager's identity.
//
//	pipe := rpc.NewPipe()
//	go server.Serve(pipe) // a local server
//	conn, err := pipe.Connect()
//
// Responses of the Control service may share memory with the manager's store:
// callers must not modify them.
type Pipe struct {
	server  atomic.Pointer[Server] // set while a server serves the pipe
	waiting chan net.Conn
	closed  chan struct{}
	once    sync.Once
}

var _ net.Listener = (*Pipe)(nil)

// NewPipe returns a pipe. The server that serves it also closes it.
func NewPipe() *Pipe {
	return &Pipe{waiting: make(chan net.Conn), closed: make(chan struct{})}
}

// Connect returns a client of the server that serves p. The caller closes it.
func (p *Pipe) Connect(opts ...grpc.DialOption) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///pipe", append(append(dialOptions(), opts...),
		grpc.WithUnaryInterceptor(p.invoke),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return p.Dial(ctx) }),
	)...)
}

// Dial returns a connection to the server that serves p.
func (p *Pipe) Dial(ctx context.Context) (net.Conn, error) {
	ours, theirs := net.Pipe()
	select {
	case p.waiting <- &pipeConn{theirs}:
		return ours, nil
	case <-p.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Accept implements net.Listener.
func (p *Pipe) Accept() (net.Conn, error) {
	select {
	case conn := <-p.waiting:
		return conn, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. Open connections are kept.
func (p *Pipe) Close() error {
	p.once.Do(func() { close(p.closed) })
	return nil
}

// Addr implements net.Listener.
func (p *Pipe) Addr() net.Addr { return pipeAddr{} }

// pipeConn marks connections that come from within the process.
type pipeConn struct{ net.Conn }

type pipeAddr struct{}

func (pipeAddr) Network() string { return "pipe" }
func (pipeAddr) String() string  { return "pipe" }
