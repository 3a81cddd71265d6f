package transport

import (
	"context"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// sendEach sends messages in SwarmKit's protocol: one call per message, one after the other.
func (p *peer) sendEach(conn *grpc.ClientConn) error {
	client := swarmv1.NewRaftClient(conn)
	left := p.left
	for {
		for batch := p.queue.take(); batch != nil; batch = p.queue.take() {
			for _, m := range batch {
				if err := p.sendOne(client, m); err != nil {
					return err
				}
				p.lost.Store(false)
			}
		}
		select {
		case <-p.queue.wake:
		case <-p.moved:
			return errMoved
		case <-left:
			return nil
		case <-p.ctx.Done():
			return p.ctx.Err()
		}
	}
}

func (p *peer) sendOne(client swarmv1.RaftClient, m *raftpb.Message) error {
	data, err := proto.Marshal(m)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(p.ctx, p.t.cfg.SilenceLimit, errSilent)
	defer cancel()
	err = streamPieces(ctx, client, func(send func([]byte) error) error { return send(data) })
	if status.Code(err) == codes.Unimplemented {
		_, err = client.ProcessRaftMessage(ctx, &swarmv1.ProcessRaftMessageRequest{Message: data})
	}
	if err != nil {
		return contextCause(ctx, err)
	}
	return nil
}

// streamPieces makes one call of StreamRaftMessage.
func streamPieces(ctx context.Context, client swarmv1.RaftClient, pieces func(send func([]byte) error) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := client.StreamRaftMessage(ctx)
	if err != nil {
		return err
	}
	failed := false
	err = pieces(func(piece []byte) error {
		err := stream.Send(&swarmv1.StreamRaftMessageRequest{Message: piece})
		failed = err != nil
		return err
	})
	if err != nil && !failed {
		return err
	}
	// If sending failed, the response has the reason.
	_, err = stream.CloseAndRecv()
	return err
}

// legacyPiece returns m, which has a snapshot without data, with a part of the data.
func legacyPiece(m *raftpb.Message, data []byte) ([]byte, error) {
	piece := proto.Clone(m).(*raftpb.Message)
	piece.Snapshot.Data = data
	return proto.Marshal(piece)
}
