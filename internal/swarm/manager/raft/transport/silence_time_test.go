package transport_test

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/manager/raft/transport"
)

// ackingPeer counts its acknowledgments. A frozen one sends none.
type ackingPeer struct {
	manager
	handshake time.Duration // of each connection
	frozen    atomic.Bool
	acks      atomic.Int32
}

type ackStream struct {
	grpc.BidiStreamingServer[skepv1.MessageBatch, skepv1.MessageAck]
	peer *ackingPeer
}

func (p *ackingPeer) Messages(s grpc.BidiStreamingServer[skepv1.MessageBatch, skepv1.MessageAck]) error {
	return transport.Messages(ackStream{s, p}, p)
}

func (s ackStream) Send(ack *skepv1.MessageAck) error {
	if s.peer.frozen.Load() {
		return nil
	}
	s.peer.acks.Add(1)
	return s.BidiStreamingServer.Send(ack)
}

// connectTo returns a transport with the default limits, to which the peer is member 2.
func connectTo(t *testing.T, peer *ackingPeer, h transport.Handler) *transport.Transport {
	listener, server := bufconn.Listen(1<<16), grpc.NewServer()
	peer.got = make(chan *raftpb.Message, 1000)
	skepv1.RegisterRaftTransportServer(server, peer)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	connect := func(ctx context.Context, _ string) (net.Conn, error) {
		if err := backoff.Sleep(ctx, peer.handshake); err != nil {
			return nil, err
		}
		return listener.DialContext(ctx)
	}
	dial := func(context.Context, string) (*grpc.ClientConn, error) {
		plain := grpc.WithTransportCredentials(insecure.NewCredentials())
		return grpc.NewClient("passthrough:///peer", plain, grpc.WithContextDialer(connect))
	}
	tr := transport.New(transport.Config{Me: 1, Dial: dial, Handler: h, Logger: slog.New(slog.DiscardHandler)})
	t.Cleanup(tr.Close)
	tr.AddPeers(transport.Peer{ID: 2, Addr: "peer"})
	return tr
}

func TestSend_noticesSilenceWithFewAcknowledgments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		peer, e := &ackingPeer{}, newEvents()
		tr := connectTo(t, peer, e)
		sendUntilLost := func() time.Duration {
			began := time.Now()
			for len(e.unreachable) == 0 && time.Since(began) < 10*time.Second {
				tr.Send([]*raftpb.Message{message(2, 1)})
				time.Sleep(100 * time.Millisecond)
				synctest.Wait()
			}
			return time.Since(began)
		}
		sendUntilLost()
		if acks := peer.acks.Load(); len(peer.got) != 100 || acks != 20 {
			t.Errorf("got %d messages and %d acknowledgments, want 100 and 20", len(peer.got), acks)
		}
		peer.frozen.Store(true)
		if took := sendUntilLost(); took < 4*time.Second || took > 4500*time.Millisecond {
			t.Errorf("the frozen peer was reported after %v, want 4s to 4.5s", took)
		}
	})
}

func TestSend_reachesAPeerThatIsBusyWithOtherHandshakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		peer := &ackingPeer{handshake: 10 * time.Second}
		tr := connectTo(t, peer, newEvents())
		for range 120 {
			tr.Send([]*raftpb.Message{message(2, 1)})
			time.Sleep(100 * time.Millisecond)
		}
		if len(peer.got) == 0 {
			t.Error("no message has arrived within 12s")
		}
	})
}
