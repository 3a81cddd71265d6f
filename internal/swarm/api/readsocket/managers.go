package readsocket

import (
	"context"
	"errors"
	"path"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
)

const (
	// maxCalls limits the calls in progress; more wait. It leaves room for the watch below the managers' limit.
	maxCalls = 4
	// attempts is how many connections a call tries.
	attempts = 3
)

// managers is a connection that sends the calls of the Control and Watch services to the Reading service. All calls
// share one connection to a manager, until one fails on it.
type managers struct {
	member Member
	slots  chan struct{} // has an element for each call in progress

	mu      sync.Mutex // guards current
	current *connection
}

type connection struct {
	*grpc.ClientConn
	nodeID string // of this node when it connected; another one means another swarm
	done   func(reachable bool)
}

func newManagers(member Member) *managers {
	return &managers{member: member, slots: make(chan struct{}, maxCalls)}
}

func readingMethod(method string) string {
	return "/" + skepv1.Reading_ServiceDesc.ServiceName + "/" + path.Base(method)
}

// Invoke implements grpc.ClientConnInterface. All errors that are not about the request are Unavailable.
func (m *managers) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	select {
	case m.slots <- struct{}{}:
		defer func() { <-m.slots }()
	case <-ctx.Done():
		return unavailable(ctx.Err())
	}
	for attempt := 1; ; attempt++ {
		c, err := m.connect(ctx)
		if err != nil {
			return unavailable(err)
		}
		err = c.Invoke(ctx, readingMethod(method), request, response, options...)
		code := status.Code(err)
		if code == codes.OK || code == codes.NotFound || code == codes.InvalidArgument {
			return err
		}
		m.failed(ctx, c, err)
		isFinal := code == codes.PermissionDenied || code == codes.ResourceExhausted || ctx.Err() != nil
		if isFinal || attempt == attempts {
			return unavailable(err)
		}
	}
}

func unavailable(err error) error {
	return status.Error(codes.Unavailable, "no manager answers for this socket: "+status.Convert(err).Message())
}

// NewStream implements grpc.ClientConnInterface.
func (m *managers) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	c, err := m.connect(ctx)
	if err != nil {
		return nil, unavailable(err)
	}
	s, err := c.NewStream(ctx, desc, readingMethod(method), options...)
	if err != nil {
		m.failed(ctx, c, err)
		return nil, err
	}
	return stream{s, func(err error) { m.failed(ctx, c, err) }}, nil
}

// stream reports the error with which it ends.
type stream struct {
	grpc.ClientStream
	failed func(error)
}

func (s stream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	if err != nil {
		s.failed(err)
	}
	return err
}

// connect returns the shared connection, and creates it if there is none.
func (m *managers) connect(ctx context.Context) (*connection, error) {
	nodeID := m.member.Local().NodeID
	if c := m.shared(); c != nil && c.nodeID == nodeID {
		return c, nil
	} else if c != nil {
		m.drop(c, true)
	}
	conn, done, err := m.member.ConnectManager(ctx)
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	isFirst := m.current == nil
	if isFirst {
		m.current = &connection{conn, nodeID, done}
	}
	c := m.current
	m.mu.Unlock()
	if !isFirst {
		done(true)
	}
	return c, nil
}

func (m *managers) shared() *connection {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.current
}

// failed closes c after an error, unless the cause is the client's or would be the same with another manager.
func (m *managers) failed(ctx context.Context, c *connection, err error) {
	if !errors.Is(ctx.Err(), context.Canceled) && status.Code(err) != codes.ResourceExhausted {
		m.drop(c, c.GetState() == connectivity.Ready)
	}
}

// drop closes c if it is still the shared connection. Other calls on it fail, and try again.
func (m *managers) drop(c *connection, reachable bool) {
	m.mu.Lock()
	isShared := m.current == c
	if isShared {
		m.current = nil
	}
	m.mu.Unlock()
	if isShared {
		c.done(reachable)
	}
}

func (m *managers) close() {
	if c := m.shared(); c != nil {
		m.drop(c, true)
	}
}
