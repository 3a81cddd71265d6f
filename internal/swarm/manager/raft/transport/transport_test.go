package transport_test

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/raft/transport"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// testTimeout ends tests that hang; it is much longer than they usually take.
const testTimeout = 2 * time.Minute

// manager implements one of the three protocol versions.
type manager struct {
	swarmv1.UnimplementedRaftServer
	skepv1.UnimplementedRaftTransportServer
	skep   bool // implements skep's protocol
	stream bool // implements SwarmKit's newer form
	refuse error
	got    chan *raftpb.Message
	addrs  chan string
	addr   string
}

func (m *manager) Admit(_ context.Context, _, _ uint64, addr string) error {
	select {
	case m.addrs <- addr:
	default:
	}
	return m.refuse
}

func (m *manager) Receive(message *raftpb.Message) { m.got <- message }

func (m *manager) Hello(context.Context, *skepv1.HelloRequest) (*skepv1.HelloResponse, error) {
	return &skepv1.HelloResponse{}, nil
}

func (m *manager) Messages(s grpc.BidiStreamingServer[skepv1.MessageBatch, skepv1.MessageAck]) error {
	return transport.Messages(s, m)
}

func (m *manager) Snapshot(s grpc.ClientStreamingServer[skepv1.SnapshotPiece, skepv1.SnapshotResponse]) error {
	return transport.Snapshot(s, m)
}

func (m *manager) StreamRaftMessage(s grpc.ClientStreamingServer[swarmv1.StreamRaftMessageRequest, swarmv1.StreamRaftMessageResponse]) error {
	if !m.stream {
		return status.Error(codes.Unimplemented, "older than that")
	}
	return transport.StreamRaftMessage(s, m)
}

func (m *manager) ProcessRaftMessage(ctx context.Context, r *swarmv1.ProcessRaftMessageRequest) (*swarmv1.ProcessRaftMessageResponse, error) {
	return transport.ProcessRaftMessage(ctx, r, m)
}

func (m *manager) serve(t *testing.T) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	m.got, m.addrs, m.addr = make(chan *raftpb.Message, 10_000), make(chan string, 1), l.Addr().String()
	s := grpc.NewServer()
	swarmv1.RegisterRaftServer(s, m)
	if m.skep {
		skepv1.RegisterRaftTransportServer(s, m)
	}
	go s.Serve(l)
	t.Cleanup(s.Stop)
}

// events records the calls of the Handler.
type events struct {
	unreachable, removed chan uint64
	snapshots            chan bool
}

func newEvents() *events {
	return &events{unreachable: make(chan uint64, 10_000), removed: make(chan uint64, 100), snapshots: make(chan bool, 100)}
}

func (e *events) Unreachable(id uint64)           { e.unreachable <- id }
func (e *events) Removed(id uint64)               { e.removed <- id }
func (e *events) SnapshotSent(id uint64, ok bool) { e.snapshots <- ok }

func dial(_ context.Context, addr string) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
}

// start returns a transport whose limits are too long to matter, except for the response timeout.
func start(t *testing.T, h transport.Handler, silence time.Duration) *transport.Transport {
	tr := transport.New(transport.Config{
		Me: 1, Dial: dial, Handler: h, Logger: slog.New(slog.DiscardHandler),
		SilenceLimit: silence, Retry: time.Millisecond, Farewell: min(silence, testTimeout),
	})
	tr.Announce("here:2377")
	t.Cleanup(tr.Close)
	return tr
}

func next[T any](t *testing.T, c <-chan T, what string) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(testTimeout):
		t.Fatalf("timed out waiting for %s", what)
		panic("unreachable")
	}
}

func message(to, index uint64) *raftpb.Message {
	return &raftpb.Message{Type: raftpb.MsgApp.Enum(), From: new(uint64(1)), To: new(to), Index: new(index), Entries: []*raftpb.Entry{{Data: []byte("change")}}}
}

func TestSend_keepsTheOrderInEveryProtocol(t *testing.T) {
	for name, m := range map[string]*manager{
		"skep's":                    {skep: true},
		"SwarmKit's":                {stream: true},
		"SwarmKit's before streams": {},
	} {
		t.Run(name, func(t *testing.T) {
			m.serve(t)
			tr := start(t, newEvents(), time.Minute)
			tr.AddPeers(transport.Peer{ID: 2, Addr: m.addr})
			var sent []*raftpb.Message
			for i := range uint64(500) {
				sent = append(sent, message(2, i))
			}
			tr.Send(sent)
			for _, want := range sent {
				if got := next(t, m.got, "a message"); !proto.Equal(got, want) {
					t.Fatalf("got %v, want %v", got, want)
				}
			}
			if addr := next(t, m.addrs, "an address"); m.skep && addr != "here:2377" {
				t.Fatalf("the message has the sender's address %q, want here:2377", addr)
			}
		})
	}
}

type data []byte

func (d data) Size() int64 { return int64(len(d)) }

func (d data) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(d)
	return int64(n), err
}

func TestSendSnapshot_sendsAllChunks(t *testing.T) {
	for name, m := range map[string]*manager{"skep's": {skep: true}, "SwarmKit's": {stream: true}} {
		t.Run(name, func(t *testing.T) {
			m.serve(t)
			e := newEvents()
			tr := start(t, e, time.Minute)
			tr.AddPeers(transport.Peer{ID: 2, Addr: m.addr})
			content := bytes.Repeat([]byte("0123456789"), 1<<20) // exceeds the message limit of a server
			tr.SendSnapshot(&raftpb.Message{
				Type: raftpb.MsgSnap.Enum(), From: new(uint64(1)), To: new(uint64(2)),
				Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: new(uint64(9)), Term: new(uint64(2))}},
			}, data(content))
			got := next(t, m.got, "the snapshot")
			if !bytes.Equal(got.GetSnapshot().GetData(), content) || got.GetSnapshot().GetMetadata().GetIndex() != 9 {
				t.Fatalf("got %d bytes of entry %d", len(got.GetSnapshot().GetData()), got.GetSnapshot().GetMetadata().GetIndex())
			}
			if !next(t, e.snapshots, "the end") {
				t.Fatal("a snapshot that was sent was reported as failed")
			}
		})
	}
}

func TestSendSnapshot_toAnUnknownPeerFails(t *testing.T) {
	e := newEvents()
	start(t, e, time.Minute).SendSnapshot(&raftpb.Message{To: new(uint64(7))}, data(nil))
	if next(t, e.snapshots, "the end") {
		t.Fatal("a snapshot to an unknown peer was reported as sent")
	}
}

// chunkStream is a stream whose client sends messages and ends.
type chunkStream struct {
	grpc.ClientStreamingServer[swarmv1.StreamRaftMessageRequest, swarmv1.StreamRaftMessageResponse]
	left [][]byte
}

func (p *chunkStream) Context() context.Context { return context.Background() }

func (p *chunkStream) Recv() (*swarmv1.StreamRaftMessageRequest, error) {
	if len(p.left) == 0 {
		return nil, io.EOF
	}
	next := p.left[0]
	p.left = p.left[1:]
	return &swarmv1.StreamRaftMessageRequest{Message: next}, nil
}

func TestStreamRaftMessage_rejectsInvalidChunks(t *testing.T) {
	empty, err := proto.Marshal(&raftpb.Message{Type: raftpb.MsgSnap.Enum(), From: new(uint64(1)), To: new(uint64(2))})
	if err != nil {
		t.Fatal(err)
	}
	err = transport.StreamRaftMessage(&chunkStream{left: [][]byte{empty, empty}}, &manager{})
	if status.Code(err) != codes.InvalidArgument {
		t.Fatalf("got %v", err)
	}
}

func TestSend_reportsItsRemoval(t *testing.T) {
	for name, m := range map[string]*manager{"skep's": {skep: true, refuse: transport.ErrRemoved}, "SwarmKit's": {stream: true, refuse: transport.ErrRemoved}} {
		t.Run(name, func(t *testing.T) {
			m.serve(t)
			e := newEvents()
			tr := start(t, e, time.Minute)
			tr.AddPeers(transport.Peer{ID: 2, Addr: m.addr})
			tr.Send([]*raftpb.Message{message(2, 1)})
			if id := next(t, e.removed, "the refusal"); id != 2 {
				t.Fatalf("member %d was reported as removed by its peer, want 2", id)
			}
		})
	}
}

// silent listens, accepts connections and never responds.
func silent(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l.Addr().String()
}

func TestSend_toADeadPeerDoesNotDelayOthers(t *testing.T) {
	alive := &manager{skep: true}
	alive.serve(t)
	e := newEvents()
	tr := start(t, e, testTimeout)
	tr.AddPeers(transport.Peer{ID: 2, Addr: silent(t)}, transport.Peer{ID: 3, Addr: alive.addr})
	for i := range uint64(9000) {
		tr.Send([]*raftpb.Message{message(2, i)}) // more than the queue holds
	}
	tr.Send([]*raftpb.Message{message(3, 1)})
	next(t, alive.got, "a message to the peer that lives")
	if id := next(t, e.unreachable, "the loss"); id != 2 {
		t.Fatalf("member %d was reported as unreachable, want 2", id)
	}
	tr.AddPeers(transport.Peer{ID: 2, Addr: alive.addr}) // so that Close doesn't have to wait for it
}

func TestSend_reportsAPeerThatDoesNotRespond(t *testing.T) {
	e := newEvents()
	tr := start(t, e, 20*time.Millisecond)
	tr.AddPeers(transport.Peer{ID: 2, Addr: silent(t)})
	tr.Send([]*raftpb.Message{message(2, 1)})
	if id := next(t, e.unreachable, "the loss"); id != 2 {
		t.Fatalf("member %d was reported as unreachable, want 2", id)
	}
}

func TestAddPeers_changesTheAddressOfAPeer(t *testing.T) {
	before, after := &manager{skep: true}, &manager{skep: true}
	before.serve(t)
	after.serve(t)
	tr := start(t, newEvents(), time.Minute)
	tr.AddPeers(transport.Peer{ID: 2, Addr: before.addr})
	tr.Send([]*raftpb.Message{message(2, 1)})
	next(t, before.got, "a message at the old address")
	tr.AddPeers(transport.Peer{ID: 2, Addr: after.addr})
	if tr.Addr(2) != after.addr {
		t.Fatalf("the peer's address is %s, want %s", tr.Addr(2), after.addr)
	}
	// Messages sent during the change may be lost, which raft tolerates.
	for index := uint64(2); ; index++ {
		tr.Send([]*raftpb.Message{message(2, index)})
		select {
		case <-after.got:
			return
		case <-time.After(time.Millisecond):
		}
	}
}

func TestPart_deliversQueuedMessagesFirst(t *testing.T) {
	m := &manager{skep: true}
	m.serve(t)
	tr := start(t, newEvents(), time.Minute)
	tr.AddPeers(transport.Peer{ID: 2, Addr: m.addr})
	tr.Send([]*raftpb.Message{message(2, 1), message(2, 2)})
	tr.Part(func(id uint64) bool { return id == 2 })
	next(t, m.got, "the first")
	next(t, m.got, "the last")
}
