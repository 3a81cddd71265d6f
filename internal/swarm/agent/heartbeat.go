package agent

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
)

// sendHeartbeats sends a heartbeat in each period, which the managers set.
func (a *Agent) sendHeartbeats(ctx context.Context, conn grpc.ClientConnInterface, sessionID string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	client := heartbeatClient{conn: conn, sessionID: sessionID}
	late := time.AfterFunc(a.responseTimeout(firstHeartbeatTimeout), func() { cancel(errHeartbeatTimeout) })
	for {
		answer, err := client.send(ctx)
		if !late.Stop() {
			return errHeartbeatTimeout
		}
		if err != nil {
			return fmt.Errorf("send a heartbeat: %w", err)
		}
		a.swarmSize = cmp.Or(int(answer.GetNodes()), a.swarmSize)
		period := max(time.Duration(answer.GetPeriodNanoseconds()), minHeartbeatPeriod)
		a.contact.record(contact{at: time.Now(), period: period, sessionID: sessionID, swarmSize: a.swarmSize})
		if err := backoff.Sleep(ctx, period); err != nil {
			return err
		}
		late.Reset(a.responseTimeout(period * 3 / 2))
	}
}

// responseTimeout returns how long the manager may take to answer a heartbeat.
func (a *Agent) responseTimeout(usual time.Duration) time.Duration {
	return min(max(usual, a.heartbeatTimeout), maxHeartbeatTimeout)
}

// heartbeatClient sends the heartbeats of one session on a stream, and as calls if that fails.
type heartbeatClient struct {
	conn      grpc.ClientConnInterface
	sessionID string
	stream    skepv1.Heartbeats_ExchangeClient // nil if none is open
	// callsOnly is set if the managers are Docker's.
	callsOnly bool
}

// send must always get the same context, which ends the stream.
func (c *heartbeatClient) send(ctx context.Context) (*skepv1.ExchangeResponse, error) {
	if !c.callsOnly {
		answer, err := c.exchange(ctx)
		if err == nil {
			return answer, nil
		}
		c.stream, c.callsOnly = nil, status.Code(err) == codes.Unimplemented
	}
	answer, err := swarmv1.NewDispatcherClient(c.conn).Heartbeat(ctx, &swarmv1.HeartbeatRequest{SessionId: c.sessionID})
	return &skepv1.ExchangeResponse{PeriodNanoseconds: int64(answer.GetPeriod().AsDuration())}, err
}

func (c *heartbeatClient) exchange(ctx context.Context) (_ *skepv1.ExchangeResponse, err error) {
	if c.stream == nil {
		if c.stream, err = skepv1.NewHeartbeatsClient(c.conn).Exchange(ctx); err != nil {
			return nil, err
		}
	}
	_ = c.stream.Send(&skepv1.ExchangeRequest{SessionId: c.sessionID}) // Recv returns the error
	return c.stream.Recv()
}
