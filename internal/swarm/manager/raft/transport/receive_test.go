package transport_test

import (
	"context"
	"errors"
	"io"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/raft/transport"
)

// heldStream delivers one request, and ends only after its sender was removed.
type heldStream[Request, Response any] struct {
	grpc.ServerStream
	request  *Request
	receiver *manager
}

func (s *heldStream[Request, Response]) Recv() (*Request, error) {
	request := s.request
	if request == nil {
		s.receiver.refuse = transport.ErrRemoved
		return nil, io.EOF
	}
	s.request = nil
	return request, nil
}

func (*heldStream[Request, Response]) Context() context.Context     { return context.Background() }
func (*heldStream[Request, Response]) SendAndClose(*Response) error { return nil }

func TestSnapshot_isDroppedIfItsSenderWasRemovedMeanwhile(t *testing.T) {
	message, err := proto.Marshal(&raftpb.Message{Type: raftpb.MsgSnap.Enum(), Snapshot: &raftpb.Snapshot{}})
	if err != nil {
		t.Fatal(err)
	}
	for protocol, receive := range map[string]func(*manager) error{
		"skep": func(m *manager) error {
			return transport.Snapshot(&heldStream[skepv1.SnapshotPiece, skepv1.SnapshotResponse]{
				request: &skepv1.SnapshotPiece{Message: message}, receiver: m,
			}, m)
		},
		"SwarmKit": func(m *manager) error {
			type held = heldStream[swarmv1.StreamRaftMessageRequest, swarmv1.StreamRaftMessageResponse]
			return transport.StreamRaftMessage(&held{
				request: &swarmv1.StreamRaftMessageRequest{Message: message}, receiver: m,
			}, m)
		},
	} {
		m := &manager{got: make(chan *raftpb.Message, 1)}
		if err := receive(m); !errors.Is(err, transport.ErrRemoved) || len(m.got) > 0 {
			t.Errorf("%s: got %v and %d messages", protocol, err, len(m.got))
		}
	}
}
