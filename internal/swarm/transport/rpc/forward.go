package rpc

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/skep/skep/internal/lib/backoff"
)

const (
	// Delays between attempts to find the leader.
	minRetryDelay = 20 * time.Millisecond
	maxRetryDelay = 200 * time.Millisecond
	// leaderCheckInterval is how often a call that waits for the first response checks for a new
	// leader. A leader that was switched off never closes the connection.
	leaderCheckInterval = 250 * time.Millisecond
)

// ErrNoLeader has the text that docker users know from swarms without a quorum.
var ErrNoLeader = status.Error(codes.Unavailable, "The swarm does not have a leader. It's possible that too few managers are online. Make sure more than half of the managers are online.")

// errNotMember is returned to callers of a manager that was demoted or removed.
var errNotMember = status.Error(codes.Unavailable, "this manager is no longer a manager of the swarm: use another one")

// errLeaderLost is returned for calls that are not idempotent.
var errLeaderLost = status.Error(codes.Unavailable, "connection to the swarm's leader lost before it answered: the request may have been done or not. Check before you retry.")

// statusKey is in the trailer of each response to a forwarded call. Without it, an error came from
// the connection and not from the leader.
const (
	statusKey       = "skep-verdict"
	statusHandled   = "heard"
	statusNotLeader = "not-leader" // the call was not handled
	statusNotMember = "stranger"   // the forwarding manager is not a manager of the swarm
)

// call is a call that this manager has received.
type call struct {
	*authorizedStream
	method       string
	manyRequests bool // false for exactly one
	forwarded    bool // by another manager
	leader       Leader
	wait         time.Duration
	request      *frame      // set once it was read for forwarding
	responding   atomic.Bool // the leader's first message has arrived
}

// outcome is the result of one attempt to forward a call.
type outcome int

const (
	completed  outcome = iota // the leader answered, maybe with an error
	notHandled                // the leader did nothing
	unknown                   // the connection was lost: the leader may have handled the call
)

// reachLeader returns the stream for the handler if this manager leads. Otherwise it forwards the call, and returns
// its result. During an election it retries until c.wait has passed.
func (c *call) reachLeader() (local grpc.ServerStream, err error) {
	ctx := c.Context()
	caller := CallerFrom(ctx)
	deadline := time.Now().Add(c.wait)
	pauses := backoff.Backoff{Min: minRetryDelay, Max: maxRetryDelay}
	if caller.Local {
		pauses.Max = minRetryDelay // a user waits, not thousands of nodes
	}
	for {
		conn, self, err := c.leader.LeaderConn(ctx)
		switch {
		case err == nil && self:
			if c.forwarded {
				c.SetTrailer(metadata.Pairs(statusKey, statusHandled))
			}
			if c.request != nil {
				return &replay{call: c}, nil
			}
			return c.authorizedStream, nil
		case c.forwarded:
			// Not forwarded again: the first manager keeps looking for the leader.
			c.SetTrailer(metadata.Pairs(statusKey, statusNotLeader))
			return nil, status.Errorf(codes.ResourceExhausted, "more than one redirect to leader from: %s", caller.ForwardedBy)
		case err == nil:
			result, err := c.forward(conn, deadline)
			switch {
			case result == completed:
				return nil, err
			case ctx.Err() != nil:
				return nil, status.FromContextError(ctx.Err()).Err()
			case result == unknown && !c.rule.idempotent:
				return nil, errLeaderLost
			case result == unknown:
				deadline = time.Now().Add(c.wait) // the next leader gets the full wait again
			}
		}
		pause := pauses.Next()
		if !time.Now().Add(pause).Before(deadline) {
			return nil, ErrNoLeader
		}
		if err := backoff.Sleep(ctx, pause); err != nil {
			return nil, status.FromContextError(err).Err()
		}
	}
}

func (c *call) freeRequest() {
	if c.request != nil {
		c.request.free()
	}
}

// forward sends the call to conn. The connection must be ready by the deadline; the response may
// take longer.
func (c *call) forward(conn *grpc.ClientConn, deadline time.Time) (outcome, error) {
	ctx, cancel := context.WithCancel(metadata.NewOutgoingContext(c.Context(), forwardedMetadata(CallerFrom(c.ctx))))
	defer cancel()
	if !c.manyRequests && c.request == nil {
		c.request = &frame{}
		if err := c.RecvMsg(c.request); err != nil {
			return completed, err
		}
	}
	unreachable := time.AfterFunc(time.Until(deadline), cancel)
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, c.method, grpc.ForceCodecV2(codec{}))
	if !unreachable.Stop() || err != nil {
		return notHandled, nil
	}
	if c.manyRequests {
		// The goroutine ends with the call: gRPC fails RecvMsg once the handler has returned.
		go c.forwardRequests(stream)
	} else if err := stream.SendMsg(c.request); err != nil && !errors.Is(err, io.EOF) {
		return notHandled, nil // encoding failed: nothing was sent
	} else if err := stream.CloseSend(); err != nil {
		return unknown, nil
	}
	c.cancelOnNewLeader(ctx, conn, cancel)
	return c.forwardResponses(stream)
}

// cancelOnNewLeader cancels the attempt if another manager becomes leader before the first response
// has arrived.
func (c *call) cancelOnNewLeader(ctx context.Context, conn *grpc.ClientConn, cancel context.CancelFunc) {
	time.AfterFunc(leaderCheckInterval, func() {
		if c.responding.Load() || ctx.Err() != nil {
			return
		}
		if now, self, err := c.leader.LeaderConn(ctx); err == nil && (self || now != conn) {
			cancel()
			return
		}
		c.cancelOnNewLeader(ctx, conn, cancel)
	})
}

func (c *call) forwardRequests(stream grpc.ClientStream) {
	for {
		var f frame
		if err := c.RecvMsg(&f); err != nil {
			_ = stream.CloseSend()
			return
		}
		err := stream.SendMsg(&f)
		f.free()
		if err != nil {
			return // forwardResponses returns the error
		}
	}
}

func (c *call) forwardResponses(stream grpc.ClientStream) (outcome, error) {
	for {
		var f frame
		if err := stream.RecvMsg(&f); err != nil {
			return c.classify(err, firstValue(stream.Trailer(), statusKey))
		}
		c.responding.Store(true)
		err := c.SendMsg(&f)
		f.free()
		if err != nil {
			return completed, err
		}
	}
}

// classify derives the outcome from the error that ended the response stream. A response that has
// started cannot be retried.
func (c *call) classify(err error, leaderStatus string) (outcome, error) {
	if errors.Is(err, io.EOF) {
		return completed, nil
	}
	code := status.Code(err)
	broken := leaderStatus == "" && (code == codes.Unavailable || code == codes.Canceled) // Canceled if conn was closed
	switch {
	case c.manyRequests && (broken || leaderStatus == statusNotLeader):
		return completed, errLeaderLost // the consumed requests cannot be sent again
	case leaderStatus == statusNotLeader:
		return notHandled, nil
	case leaderStatus == statusNotMember:
		return completed, errNotMember
	case broken && c.responding.Load():
		return completed, status.Error(codes.Unavailable, "connection to the swarm's leader lost: try again")
	case broken:
		return unknown, nil
	}
	return completed, err
}

// replay is the stream of a call whose request was read for forwarding before this manager itself
// became the leader.
type replay struct {
	*call
	read bool
}

func (r *replay) RecvMsg(m any) error {
	if r.read {
		return io.EOF
	}
	r.read = true
	return r.request.decode(m)
}
