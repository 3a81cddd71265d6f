package transport

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/wake"
)

const (
	// maxRetry is the longest delay between attempts to connect to a peer. It limits how long a
	// restarted member stays disconnected.
	maxRetry = time.Second
	// acksPerLimit is how many acknowledgments a sender asks for within Config.SilenceLimit. One for each
	// batch would double the packets between managers.
	acksPerLimit = 8
)

// peer sends messages to one member, from its own goroutine.
type peer struct {
	t      *Transport
	id     uint64
	queue  *queue
	ctx    context.Context
	cancel context.CancelFunc
	left   chan struct{} // closed by leave
	moved  wake.Signal   // the address has changed
	lost   atomic.Bool   // the last attempt to send has failed
	legacy atomic.Bool   // the peer only implements SwarmKit's protocol

	mu     sync.Mutex // guards the fields below
	addr   string
	conn   *grpc.ClientConn // nil until it is needed
	closed bool
}

func newPeer(t *Transport, p Peer) *peer {
	ctx, cancel := context.WithCancel(t.ctx)
	return &peer{
		t: t, id: p.ID, addr: p.Addr, queue: newQueue(), ctx: ctx, cancel: cancel,
		left: make(chan struct{}), moved: wake.New(),
	}
}

func (p *peer) run() {
	defer p.disconnect(true)
	defer p.cancel()
	pause := backoff.Backoff{Min: p.t.cfg.Retry, Max: maxRetry}
	for {
		select {
		case <-p.ctx.Done():
			return
		case <-p.left:
			if p.queue.empty() {
				return
			}
		case <-p.queue.wake:
		}
		began := time.Now()
		err := p.send()
		if p.ctx.Err() != nil || p.leaving() {
			return
		}
		if time.Since(began) > maxRetry {
			pause.Reset()
		}
		p.fail(err)
		p.rest(pause.Next())
	}
}

// fail drops the queued messages, which would be outdated when the peer is back, and reports the
// failure.
func (p *peer) fail(err error) {
	p.queue.drop()
	p.lost.Store(true)
	p.t.cfg.Logger.Debug("manager cannot be reached", "raft.id", p.id, "addr", p.address(), "error", err)
	p.t.cfg.Handler.Unreachable(p.id)
	if isRemoved(err) {
		p.t.cfg.Handler.Removed(p.id)
	}
	// TCP would keep retrying for minutes. But a new handshake would wait behind those of all nodes again.
	if errors.Is(err, errSilent) && !p.isConnecting() {
		p.disconnect(false)
	}
}

func (p *peer) rest(pause time.Duration) {
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-p.moved:
	case <-p.left:
	case <-p.ctx.Done():
	}
}

// send sends queued messages until an error occurs or the peer is removed.
func (p *peer) send() error {
	conn, err := p.connection(p.ctx)
	if err != nil {
		return err
	}
	conn.ResetConnectBackoff() // this package has its own backoff
	if err := p.detectProtocol(conn); err != nil {
		return err
	}
	if p.legacy.Load() {
		return p.sendEach(conn)
	}
	return p.stream(conn)
}

// detectProtocol detects the peer's protocol before sending messages. The peer may have been upgraded since
// the last connection.
func (p *peer) detectProtocol(conn *grpc.ClientConn) error {
	ctx, cancel := context.WithTimeoutCause(p.ctx, p.t.cfg.SilenceLimit, errSilent)
	defer cancel()
	_, err := skepv1.NewRaftTransportClient(conn).Hello(ctx, &skepv1.HelloRequest{})
	p.legacy.Store(status.Code(err) == codes.Unimplemented)
	if err != nil && !p.legacy.Load() {
		return contextCause(ctx, err)
	}
	return nil
}

func (p *peer) stream(conn *grpc.ClientConn) error {
	ctx, cancel := context.WithCancelCause(p.ctx)
	defer cancel(nil)
	silence := newWatchdog(p.t.cfg.SilenceLimit, func() { cancel(errSilent) })
	defer silence.stop()

	silence.requestSent() // the response to the connection attempt
	stream, err := skepv1.NewRaftTransportClient(conn).Messages(ctx)
	if err != nil {
		return contextCause(ctx, err)
	}
	silence.responseReceived()
	ended := make(chan error, 1)
	var reading sync.WaitGroup
	defer reading.Wait()
	defer cancel(nil)
	reading.Go(func() {
		for {
			if _, err := stream.Recv(); err != nil {
				ended <- err
				return
			}
			p.lost.Store(false)
			silence.responseReceived()
		}
	})

	left := p.left
	var nextAck time.Time
	for {
		for batch := p.queue.take(); batch != nil; batch = p.queue.take() {
			packed, err := p.pack(batch)
			if err != nil {
				return err
			}
			if packed.NoAck = time.Now().Before(nextAck); !packed.NoAck {
				nextAck = time.Now().Add(p.t.cfg.SilenceLimit / acksPerLimit)
				silence.requestSent()
			}
			if err := stream.Send(packed); err != nil {
				return contextCause(ctx, <-ended) // Send only reports that the stream has ended
			}
		}
		select {
		case <-p.queue.wake:
		case <-p.moved:
			return errMoved
		case <-left:
			// The peer processes everything that it has received, then ends the stream.
			if err := stream.CloseSend(); err != nil {
				return err
			}
			return contextCause(ctx, <-ended)
		case err := <-ended:
			return contextCause(ctx, err)
		}
	}
}

func (p *peer) pack(messages []*raftpb.Message) (*skepv1.MessageBatch, error) {
	b := &skepv1.MessageBatch{From: p.t.cfg.Me, To: p.id, Addr: p.t.Announced(),
		Messages: make([][]byte, 0, len(messages))}
	for _, m := range messages {
		data, err := proto.Marshal(m)
		if err != nil {
			return nil, fmt.Errorf("encode a message of the consensus: %w", err)
		}
		b.Messages = append(b.Messages, data)
	}
	return b, nil
}

var (
	errSilent = errors.New("the other manager has stopped answering")
	errMoved  = errors.New("the other manager has a new address")
	errLeft   = errors.New("the other manager is no member any more")
)

// contextCause returns the cause of a canceled ctx, instead of gRPC's less specific error.
func contextCause(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}

func (p *peer) connection(ctx context.Context) (*grpc.ClientConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, errLeft
	}
	if p.conn == nil {
		conn, err := p.t.cfg.Dial(ctx, p.addr)
		if err != nil {
			return nil, err
		}
		p.conn = conn
	}
	return p.conn, nil
}

// disconnect closes the connection in the background, because that takes seconds if the other
// machine doesn't respond. The caller must run in a goroutine of p.t.work.
func (p *peer) disconnect(forGood bool) {
	p.mu.Lock()
	conn := p.conn
	p.conn, p.closed = nil, p.closed || forGood
	p.mu.Unlock()
	if conn != nil {
		p.t.work.Go(func() { _ = conn.Close() }) // the only error is that it was closed before
	}
}

// isConnecting reports whether the connection is being set up, which has a time limit of its own.
func (p *peer) isConnecting() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.conn != nil && p.conn.GetState() == connectivity.Connecting
}

func (p *peer) address() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.addr
}

func (p *peer) move(addr string) {
	p.mu.Lock()
	same := p.addr == addr
	p.addr = addr
	p.mu.Unlock()
	if same {
		return
	}
	p.disconnect(false)
	p.moved.Notify()
}

// close stops the peer after its queue is sent, or after the Farewell time.
func (p *peer) close() {
	close(p.left)
	timer := time.AfterFunc(p.t.cfg.Farewell, p.cancel)
	context.AfterFunc(p.ctx, func() { timer.Stop() })
}

func (p *peer) leaving() bool {
	select {
	case <-p.left:
		return true
	default:
		return false
	}
}
