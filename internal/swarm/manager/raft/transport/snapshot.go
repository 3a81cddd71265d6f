package transport

import (
	"context"
	"errors"
	"io"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// pieceSize is how much of a snapshot is in memory while it is sent.
const pieceSize = 1 << 20

func (p *peer) sendSnapshot(m *raftpb.Message, data Data) error {
	conn, err := p.connection(p.ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(p.ctx)
	defer cancel(nil)
	silence := newWatchdog(4*p.t.cfg.SilenceLimit, func() { cancel(errSilent) })
	defer silence.stop()

	if !p.legacy.Load() {
		err := streamSnapshot(ctx, conn, m, data, silence)
		if status.Code(err) != codes.Unimplemented {
			return reason(ctx, err)
		}
	}
	err = streamPieces(ctx, swarmv1.NewRaftClient(conn), func(send func([]byte) error) error {
		return inPieces(data, func(part []byte) error {
			piece, err := legacyPiece(m, part)
			if err != nil {
				return err
			}
			silence.requestSent()
			defer silence.responseReceived()
			return send(piece)
		})
	})
	return reason(ctx, err)
}

func reason(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	return contextCause(ctx, err)
}

func streamSnapshot(ctx context.Context, conn *grpc.ClientConn, m *raftpb.Message, data Data, silence *watchdog) error {
	head, err := proto.Marshal(m)
	if err != nil {
		return err
	}
	stream, err := skepv1.NewRaftTransportClient(conn).Snapshot(ctx)
	if err != nil {
		return err
	}
	send := func(piece *skepv1.SnapshotPiece) error {
		silence.requestSent() // flow control blocks Send while the peer doesn't read
		defer silence.responseReceived()
		return stream.Send(piece)
	}
	err = send(&skepv1.SnapshotPiece{Message: head, Size: uint64(data.Size())})
	if err == nil {
		err = inPieces(data, func(part []byte) error { return send(&skepv1.SnapshotPiece{Data: part}) })
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	// If sending ended early, the response has the reason.
	silence.requestSent()
	defer silence.responseReceived()
	_, err = stream.CloseAndRecv()
	return err
}

// inPieces passes data to send in pieces, which send must not keep.
func inPieces(data io.WriterTo, send func([]byte) error) error {
	p := &pieces{buf: make([]byte, 0, pieceSize), send: send}
	if _, err := data.WriteTo(p); err != nil {
		return err
	}
	if len(p.buf) == 0 {
		return nil
	}
	return send(p.buf)
}

type pieces struct {
	buf  []byte
	send func([]byte) error
}

func (p *pieces) Write(b []byte) (int, error) {
	n := len(b)
	for len(b) > 0 {
		fits := min(cap(p.buf)-len(p.buf), len(b))
		p.buf = append(p.buf, b[:fits]...)
		b = b[fits:]
		if len(p.buf) == cap(p.buf) {
			if err := p.send(p.buf); err != nil {
				return 0, err
			}
			p.buf = p.buf[:0]
		}
	}
	return n, nil
}
