package transport

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/skep/skep/internal/lib/randomid"
)

// Peer is another member and its last known address.
type Peer struct {
	ID   uint64
	Addr string // host:port
}

// Handler receives events of the transport. Its methods are called concurrently and must not block
// for long.
type Handler interface {
	// Unreachable is called when messages to a peer were dropped.
	Unreachable(id uint64)
	// SnapshotSent is called when a snapshot was delivered, or has failed.
	SnapshotSent(id uint64, ok bool)
	// Removed is called when a peer reports that this member was removed. The peer may be wrong.
	Removed(id uint64)
}

// Config configures a [Transport]. Times that are zero have defaults.
type Config struct {
	Me      uint64
	Dial    func(ctx context.Context, addr string) (*grpc.ClientConn, error)
	Handler Handler
	Logger  *slog.Logger

	// SilenceLimit is the timeout for a peer's response to a batch. After it, the connection is
	// closed. Default 4 s.
	SilenceLimit time.Duration
	// Retry is the first delay after a failure; it doubles up to a second. Default 50 ms.
	Retry time.Duration
	// Farewell is how long queued messages may take to be sent to a removed peer, or before Close
	// returns. Default 3 s.
	Farewell time.Duration
}

// Transport sends messages to all peers. Its Send methods never block.
type Transport struct {
	cfg      Config
	instance string
	ctx      context.Context
	cancel   context.CancelFunc
	work     sync.WaitGroup

	mu     sync.Mutex // guards the fields below; work grows only while closed is false
	closed bool
	self   string // this member's advertised address
	peers  map[uint64]*peer
}

// New returns a transport without peers. Close ends all goroutines that it starts.
func New(cfg Config) *Transport {
	cfg.Logger = cmp.Or(cfg.Logger, slog.Default())
	cfg.SilenceLimit = cmp.Or(cfg.SilenceLimit, 4*time.Second)
	cfg.Retry = cmp.Or(cfg.Retry, 50*time.Millisecond)
	cfg.Farewell = cmp.Or(cfg.Farewell, 3*time.Second)
	instance := randomid.New()
	ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(context.Background(), InstanceKey, instance))
	return &Transport{cfg: cfg, instance: instance, ctx: ctx, cancel: cancel, peers: map[uint64]*peer{}}
}

// InstanceKey is the key of the sender's [Transport.Instance] in the metadata of each call.
const InstanceKey = "skep-instance"

// Instance returns a random ID of this transport, which tells a member from its clone.
func (t *Transport) Instance() string { return t.instance }

// Announce sets the address of this member that is sent to peers.
func (t *Transport) Announce(addr string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.self = addr
}

// Announced returns the address that was last passed to Announce.
func (t *Transport) Announced() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.self
}

// AddPeers adds peers or updates their addresses. Connections are made when there is something to send.
func (t *Transport) AddPeers(peers ...Peer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return
	}
	for _, met := range peers {
		if met.ID == t.cfg.Me || met.Addr == "" {
			continue
		}
		if p := t.peers[met.ID]; p != nil {
			p.move(met.Addr)
			continue
		}
		p := newPeer(t, met)
		t.peers[met.ID] = p
		t.work.Go(p.run)
	}
}

// Part removes the peers for which gone returns true, after their queued messages are sent: these
// include the entry that removes them.
func (t *Transport) Part(gone func(id uint64) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, p := range t.peers {
		if gone(id) {
			delete(t.peers, id)
			p.close()
		}
	}
}

// Addr returns the last known address of a peer, or an empty string.
func (t *Transport) Addr(id uint64) string {
	if p := t.peer(id); p != nil {
		return p.address()
	}
	return ""
}

// Send queues messages and takes ownership of them. If a peer's queue is full, the message is
// dropped and reported to the handler.
func (t *Transport) Send(messages []*raftpb.Message) {
	for _, m := range messages {
		if p := t.peer(m.GetTo()); p != nil && !p.queue.put(m) {
			t.cfg.Handler.Unreachable(p.id)
		}
	}
}

// Data is the content of a snapshot. WriteTo may be called more than once, and must write Size
// bytes each time.
type Data interface {
	io.WriterTo
	Size() int64
}

// SendSnapshot sends m, which has a snapshot without data. The result is always reported to the
// handler.
func (t *Transport) SendSnapshot(m *raftpb.Message, data Data) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return
	}
	id, p := m.GetTo(), t.peers[m.GetTo()]
	t.work.Go(func() {
		err := errNoPeer
		if p != nil {
			err = p.sendSnapshot(m, data)
		}
		if err != nil && t.ctx.Err() == nil {
			t.cfg.Logger.Warn("cannot send a snapshot to another manager", "raft.id", id, "error", err)
		}
		t.cfg.Handler.SnapshotSent(id, err == nil)
	})
}

var errNoPeer = errors.New("no such member")

// Lost reports whether the last attempt to send to a peer has failed.
func (t *Transport) Lost(id uint64) bool {
	p := t.peer(id)
	return p != nil && p.lost.Load()
}

func (t *Transport) peer(id uint64) *peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.peers[id]
}

// Close sends the queued messages, for at most the Farewell time, and ends all streams and
// connections.
func (t *Transport) Close() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.Part(func(uint64) bool { return true })
	t.work.Wait()
	t.cancel()
}
