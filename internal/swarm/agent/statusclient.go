package agent

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// statusStreamIdle is how long the stream of statuses stays open without a new status. An open one takes the memory
// of the managers, and the node learns only at its end that the last request was refused.
const statusStreamIdle = time.Second

var errStatusStreamEnded = errors.New("the manager has ended the stream")

// statusClient sends the task statuses of one session. Those that follow each other closely share a stream, on which
// they need no response: in a rolling update, calls would take a third of the processor time of managers and nodes.
//
// After an error, any request since the last successful closeStream may be lost.
type statusClient struct {
	conn   grpc.ClientConnInterface
	stream skepv1.Statuses_ReportClient // nil if none is open
	// callsOnly is set if the managers are Docker's.
	callsOnly bool
}

// send must always get the same context, which ends the stream.
func (c *statusClient) send(ctx context.Context, request *swarmv1.UpdateTaskStatusRequest) error {
	if c.stream != nil {
		if c.stream.Send(request) == nil {
			return nil
		}
		return cmp.Or(c.closeStream(), errStatusStreamEnded)
	}
	if !c.callsOnly {
		err := c.openStream(ctx, request)
		if c.callsOnly = status.Code(err) == codes.Unimplemented; !c.callsOnly {
			return err
		}
	}
	_, err := swarmv1.NewDispatcherClient(c.conn).UpdateTaskStatus(ctx, request)
	return err
}

// openStream returns once the leader has accepted the first request.
func (c *statusClient) openStream(ctx context.Context, first *swarmv1.UpdateTaskStatusRequest) error {
	stream, err := skepv1.NewStatusesClient(c.conn).Report(ctx)
	if err != nil {
		return err
	}
	_ = stream.Send(first) // Recv returns the error
	if _, err := stream.Recv(); err != nil {
		return err
	}
	c.stream = stream
	return nil
}

// closeStream returns nil once the leader has accepted all requests of the open stream.
func (c *statusClient) closeStream() error {
	stream := c.stream
	c.stream = nil
	_ = stream.CloseSend() // Recv returns the error
	if _, err := stream.Recv(); !errors.Is(err, io.EOF) {
		return cmp.Or(err, errStatusStreamEnded)
	}
	return nil
}
