package transport

import (
	"context"
	"errors"
	"io"
	"strings"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Receiver processes messages from other members. Its methods are called concurrently.
type Receiver interface {
	// Admit checks that the caller may send as member from, and that this is member to. Its errors
	// are returned to the caller. addr is the sender's advertised address, or empty.
	Admit(ctx context.Context, from, to uint64, addr string) error
	// Receive takes ownership of a message. It must not wait until the message is processed.
	Receive(m *raftpb.Message)
}

// removedText is part of SwarmKit's protocol: members recognize the error by it.
const removedText = "raft: member was removed from the cluster"

// ErrRemoved is the response to messages from a removed member.
var ErrRemoved = status.Error(codes.NotFound, removedText)

func isRemoved(err error) bool {
	return status.Code(err) == codes.NotFound && strings.Contains(err.Error(), removedText)
}

// maxSnapshot is the size limit of received snapshots, in bytes.
const maxSnapshot = 4 << 30

var errSnapshotTooLarge = status.Error(codes.ResourceExhausted, "the snapshot exceeds 4 GiB")

// Messages implements the RPC of the same name.
func Messages(stream grpc.BidiStreamingServer[skepv1.MessageBatch, skepv1.MessageAck], r Receiver) error {
	for {
		batch, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := r.Admit(stream.Context(), batch.GetFrom(), batch.GetTo(), batch.GetAddr()); err != nil {
			return err
		}
		for _, data := range batch.GetMessages() {
			m, err := decode(data)
			if err != nil {
				return err
			}
			if m.GetFrom() != batch.GetFrom() || m.GetTo() != batch.GetTo() {
				return status.Error(codes.InvalidArgument, "a message differs from its batch in sender or receiver")
			}
			r.Receive(m)
		}
		if batch.GetNoAck() {
			continue
		}
		if err := stream.Send(&skepv1.MessageAck{}); err != nil {
			return err
		}
	}
}

// Snapshot implements the RPC of the same name.
func Snapshot(stream grpc.ClientStreamingServer[skepv1.SnapshotPiece, skepv1.SnapshotResponse], r Receiver) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	m, err := admitted(stream.Context(), first.GetMessage(), r)
	if err != nil {
		return err
	}
	if m.GetSnapshot() == nil {
		return status.Error(codes.InvalidArgument, "the message holds no snapshot")
	}
	if first.GetSize() > maxSnapshot {
		return errSnapshotTooLarge
	}
	data := make([]byte, 0, first.GetSize())
	for {
		piece, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if uint64(len(data)+len(piece.GetData())) > first.GetSize() {
			return status.Error(codes.InvalidArgument, "the snapshot is larger than announced")
		}
		data = append(data, piece.GetData()...)
	}
	if uint64(len(data)) != first.GetSize() {
		return status.Error(codes.InvalidArgument, "the snapshot is incomplete")
	}
	m.Snapshot.Data = data
	if err := deliver(stream.Context(), m, r); err != nil {
		return err
	}
	return stream.SendAndClose(&skepv1.SnapshotResponse{})
}

// ProcessRaftMessage implements the RPC of the same name.
func ProcessRaftMessage(ctx context.Context, req *swarmv1.ProcessRaftMessageRequest, r Receiver) (*swarmv1.ProcessRaftMessageResponse, error) {
	m, err := admitted(ctx, req.GetMessage(), r)
	if err != nil {
		return nil, err
	}
	r.Receive(m)
	return &swarmv1.ProcessRaftMessageResponse{}, nil
}

// StreamRaftMessage implements the RPC of the same name: one message, whose snapshot is split over
// the requests.
func StreamRaftMessage(stream grpc.ClientStreamingServer[swarmv1.StreamRaftMessageRequest, swarmv1.StreamRaftMessageResponse], r Receiver) error {
	var whole *raftpb.Message
	for {
		req, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if whole == nil {
			if whole, err = admitted(stream.Context(), req.GetMessage(), r); err != nil {
				return err
			}
			continue
		}
		if err := join(whole, req.GetMessage()); err != nil {
			return err
		}
	}
	if whole == nil {
		return status.Error(codes.InvalidArgument, "no message was sent")
	}
	if err := deliver(stream.Context(), whole, r); err != nil {
		return err
	}
	return stream.SendAndClose(&swarmv1.StreamRaftMessageResponse{})
}

// join appends the part of a snapshot in data to whole.
func join(whole *raftpb.Message, data []byte) error {
	piece, err := decode(data)
	if err != nil {
		return err
	}
	same := piece.GetType() == raftpb.MsgSnap && whole.GetType() == raftpb.MsgSnap && piece.Snapshot != nil && whole.Snapshot != nil &&
		piece.GetIndex() == whole.GetIndex() && piece.GetFrom() == whole.GetFrom() && piece.GetTo() == whole.GetTo() &&
		piece.GetSnapshot().GetMetadata().GetIndex() == whole.GetSnapshot().GetMetadata().GetIndex()
	if !same {
		return status.Error(codes.InvalidArgument, "only the pieces of one snapshot may come in one stream")
	}
	if len(whole.Snapshot.Data)+len(piece.Snapshot.Data) > maxSnapshot {
		return errSnapshotTooLarge
	}
	whole.Snapshot.Data = append(whole.Snapshot.Data, piece.Snapshot.Data...)
	return nil
}

// deliver admits a message again when its stream has ended: the sender may have kept that open until
// after its removal.
func deliver(ctx context.Context, m *raftpb.Message, r Receiver) error {
	if err := r.Admit(ctx, m.GetFrom(), m.GetTo(), ""); err != nil {
		return err
	}
	r.Receive(m)
	return nil
}

func admitted(ctx context.Context, data []byte, r Receiver) (*raftpb.Message, error) {
	m, err := decode(data)
	if err != nil {
		return nil, err
	}
	return m, r.Admit(ctx, m.GetFrom(), m.GetTo(), "")
}

func decode(data []byte) (*raftpb.Message, error) {
	m := &raftpb.Message{}
	if err := proto.Unmarshal(data, m); err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "decode a message of the consensus: %v", err)
	}
	return m, nil
}
