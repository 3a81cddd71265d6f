package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/panics"
)

const (
	// initialSessionTimeout is the time that the managers have to begin a session. They may have
	// to elect a leader first. It doubles with each timeout, up to maxSessionTimeout: early
	// retries would add to the load of a busy manager.
	initialSessionTimeout = 10 * time.Second
	maxSessionTimeout     = 80 * time.Second
	// The managers mark a node as down after three heartbeat periods without a heartbeat. So the
	// heartbeat timeout is one and a half periods, which leaves time to find another manager. It
	// is between minHeartbeatTimeout and maxHeartbeatTimeout; for the first heartbeat, whose
	// period is not known yet, it is firstHeartbeatTimeout. The minimum doubles with each session
	// that ended by such a timeout: this gives overloaded managers more time when all nodes
	// reconnect.
	firstHeartbeatTimeout = 3 * time.Second
	minHeartbeatTimeout   = 1500 * time.Millisecond
	maxHeartbeatTimeout   = 10 * time.Second
	// describeInterval is how often the node checks whether its description has changed.
	describeInterval = 20 * time.Second
	describeTimeout  = 10 * time.Second
	// minHeartbeatPeriod applies if a manager sends no period, or a shorter one.
	minHeartbeatPeriod = 100 * time.Millisecond
)

var (
	errRefresh          = errors.New("the node needs a new connection")
	errNewDescription   = errors.New("the node's description has changed")
	errSessionTimeout   = errors.New("the manager did not begin the session in time")
	errHeartbeatTimeout = errors.New("the manager did not answer a heartbeat in time")
)

// runSession runs one session over one connection. It returns why the session ended, and whether
// it had begun.
func (a *Agent) runSession(ctx context.Context) (begun bool, err error) {
	if err := a.describe(ctx); err != nil && a.description == nil {
		return false, err
	}
	conn, done, err := a.cfg.Connect(ctx)
	if err != nil {
		return false, fmt.Errorf("connect to a manager: %w", err)
	}
	defer func() { done(begun && !errors.Is(err, errHeartbeatTimeout) && !errors.Is(err, errSessionTimeout)) }()

	ctx, cancel := context.WithCancelCause(ctx)
	var logs sync.WaitGroup
	defer logs.Wait()
	defer cancel(nil)
	onOpen := func() {
		if !begun && a.worker != nil {
			logs.Go(func() {
				serve := func(ctx context.Context) error { return a.worker.serveLogs(ctx, swarmv1.NewLogBrokerClient(conn)) }
				if err := panics.Retry(ctx, panics.Work{Name: "serve logs"}, serve); err != nil {
					cancel(err)
				}
			})
		}
		begun = true
	}
	// Only the request for a session carries a description. So a new description resumes the session, while the
	// connection and its log streams stay open.
	for {
		err := a.runDispatcherStreams(ctx, conn, onOpen)
		if ctx.Err() != nil {
			return begun, context.Cause(ctx)
		}
		if !errors.Is(err, errNewDescription) {
			return begun, err
		}
	}
}

// runDispatcherStreams opens or resumes the session with the present description, calls onOpen, and exchanges
// assignments, statuses and heartbeats. It returns why that ended.
func (a *Agent) runDispatcherStreams(ctx context.Context, conn *grpc.ClientConn, onOpen func()) error {
	client := swarmv1.NewDispatcherClient(conn)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := time.AfterFunc(a.sessionTimeout, func() { cancel(errSessionTimeout) })
	defer timeout.Stop()
	stream, first, err := a.openSession(ctx, client)
	switch {
	case errors.Is(context.Cause(ctx), errSessionTimeout):
		a.sessionTimeout = min(2*a.sessionTimeout, maxSessionTimeout)
		return errSessionTimeout
	case err != nil:
		return fmt.Errorf("open a session: %w", err)
	}
	timeout.Stop()
	a.sessionTimeout = initialSessionTimeout
	a.sessionID = first.GetSessionId()
	a.cfg.Outage(nil)
	a.handleMessage(first)
	onOpen()

	group, ctx := panics.NewGroup(ctx)
	if a.worker != nil {
		a.worker.beginSession()
		group.Go(func() error { return a.worker.receiveAssignments(ctx, client, first.GetSessionId()) })
		group.Go(func() error { return a.worker.reportStatuses(ctx, conn, first.GetSessionId()) })
	}
	group.Go(func() error { return a.receiveMessages(stream) })
	group.Go(func() error { return a.sendHeartbeats(ctx, conn, first.GetSessionId()) })
	group.Go(func() error { return a.watchDescription(ctx) })
	// The stream uses the outer context: it must end with the other goroutines.
	stop := context.AfterFunc(ctx, func() { cancel(nil) })
	defer stop()
	err = group.Wait()
	if errors.Is(err, errHeartbeatTimeout) {
		a.heartbeatTimeout = min(2*a.heartbeatTimeout, maxHeartbeatTimeout)
	} else {
		a.heartbeatTimeout = minHeartbeatTimeout
	}
	return err
}

func (a *Agent) openSession(ctx context.Context, client swarmv1.DispatcherClient) (grpc.ServerStreamingClient[swarmv1.SessionMessage], *swarmv1.SessionMessage, error) {
	request := &swarmv1.SessionRequest{Description: a.description, SessionId: a.sessionID, Instance: a.cfg.Instance}
	stream, err := client.Session(ctx, request)
	if err != nil {
		return nil, nil, err
	}
	first, err := stream.Recv()
	return stream, first, err
}

func (a *Agent) receiveMessages(stream grpc.ServerStreamingClient[swarmv1.SessionMessage]) error {
	for {
		message, err := stream.Recv()
		if err != nil {
			return fmt.Errorf("receive session messages: %w", err)
		}
		a.handleMessage(message)
	}
}

func (a *Agent) handleMessage(message *swarmv1.SessionMessage) {
	if a.worker != nil {
		a.worker.setNode(message.GetNode())
	}
	a.cfg.Messages(message)
}

// watchDescription returns errNewDescription when the node's description has changed, and errRefresh
// when a new connection is requested.
func (a *Agent) watchDescription(ctx context.Context) error {
	for {
		interval := describeInterval
		if e := a.description.GetEngine(); e != nil && e.GetEngineVersion() == "" {
			interval = returnInterval // the engine has not started yet, and the managers wait for it
		}
		select {
		case <-time.After(interval):
		case <-a.cfg.DescriptionChanged:
		case <-a.redescribe:
		case <-a.refresh:
			return errRefresh
		case <-ctx.Done():
			return ctx.Err()
		}
		before := a.description
		if err := a.describe(ctx); err != nil {
			a.cfg.Logger.Warn("cannot describe this node; the managers keep its previous description", "err", err)
		} else if a.description != before {
			return errNewDescription
		}
	}
}

// describe updates a.description. The pointer changes only if the content does. On an error the
// previous description is kept.
func (a *Agent) describe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, describeTimeout)
	defer cancel()
	now, err := a.cfg.Describe(ctx)
	if err != nil {
		return fmt.Errorf("describe this node: %w", err)
	}
	if a.worker != nil {
		now = a.worker.withShutdown(now)
	}
	if !proto.Equal(now, a.description) {
		a.description = now
	}
	return nil
}
