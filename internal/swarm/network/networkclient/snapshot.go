package networkclient

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"

	skepv1 "github.com/skep/skep/api/skep/v1"
)

// Fetch requests the whole state of this node's networks from a manager, once.
func Fetch(ctx context.Context, conn *grpc.ClientConn) (State, error) {
	stream, err := skepv1.NewNetworksClient(conn).Look(ctx, &skepv1.LookRequest{})
	if err != nil {
		return nil, err
	}
	for s := (State{}); ; {
		r, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return s, nil
		}
		if err != nil {
			return nil, err
		}
		s.apply(r)
	}
}
