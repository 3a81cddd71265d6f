package simulation

import (
	"context"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
)

// stream is a call with any number of requests and responses.
type stream struct {
	grpc.ServerStream
	line   *connection
	ctx    context.Context // the client's context
	method string

	changed chan struct{} // capacity 1: a message was sent, or the stream has ended
	// requests has those after the first one, and is closed by the client. It is nil until the first one is sent.
	requests chan message

	mu      sync.Mutex // guards the fields below
	sent    []message
	ended   bool
	outcome error
}

type message struct {
	data    []byte
	arrives time.Time
}

func newStream(ctx context.Context, l *connection, method string) grpc.ClientStream {
	return clientSide{s: &stream{line: l, ctx: ctx, method: method, changed: make(chan struct{}, 1)}}
}

type clientSide struct {
	grpc.ClientStream
	s *stream
}

func (c clientSide) Context() context.Context     { return c.s.ctx }
func (c clientSide) Header() (metadata.MD, error) { return nil, nil }
func (c clientSide) Trailer() metadata.MD         { return nil }

// requestWindow is the number of requests that may be on their way.
const requestWindow = 64

// SendMsg starts the server's handler with the first request.
func (c clientSide) SendMsg(request any) error {
	s := c.s
	data, err := encode(request)
	if err != nil {
		return err
	}
	if s.requests == nil {
		s.requests = make(chan message, requestWindow)
		go s.serve(data)
		return nil
	}
	s.mu.Lock()
	ended := s.ended && !s.line.isSilent()
	s.mu.Unlock()
	if ended || s.line.isBroken() {
		return io.EOF
	}
	select {
	case s.requests <- message{data, time.Now().Add(s.line.network.latency())}:
		return nil
	case <-s.line.broken:
	case <-s.ctx.Done():
	}
	return io.EOF
}

func (c clientSide) CloseSend() error {
	close(c.s.requests)
	return nil
}

func (s *stream) serve(request []byte) {
	if err := s.line.transmit(s.ctx); err != nil {
		s.end(err)
		return
	}
	to, name, serving, done, err := s.line.call(s.ctx, s.method)
	if done != nil {
		defer done()
	}
	if err != nil {
		s.end(err)
		return
	}
	err = status.Error(codes.Unimplemented, s.method)
	for _, d := range to.desc.Streams {
		if d.StreamName == name {
			err = d.Handler(to.impl, &serverSide{stream: s, serving: serving, first: request})
		}
	}
	if err == nil {
		err = io.EOF
	} else {
		err = asStatus(err)
	}
	s.end(err)
}

func (s *stream) end(outcome error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended, s.outcome = true, outcome
	s.notify()
}

func (s *stream) notify() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

type serverSide struct {
	*stream
	serving context.Context
	first   []byte // the first request, until it is read
}

func (s *serverSide) Context() context.Context { return s.serving }

// RecvMsg blocks until the client's next request has arrived. On a silent connection, none does.
func (s *serverSide) RecvMsg(into any) error {
	if data := s.first; data != nil {
		s.first = nil
		return into.(decoder).UnmarshalVT(data)
	}
	select {
	case next, open := <-s.requests:
		if backoff.Sleep(s.serving, time.Until(next.arrives)) != nil || s.line.isSilent() {
			break
		}
		if !open {
			return io.EOF
		}
		return into.(decoder).UnmarshalVT(next.data)
	case <-s.serving.Done():
	}
	<-s.serving.Done()
	return s.serving.Err()
}

func (s *serverSide) SendMsg(m any) error {
	if err := s.serving.Err(); err != nil {
		return status.FromContextError(err).Err()
	}
	data, err := encode(m)
	if err != nil {
		return err
	}
	if s.method == swarmv1.Dispatcher_Assignments_FullMethodName {
		s.line.network.assignments.Add(1)
	}
	arrives := time.Now().Add(s.line.network.latency())
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.sent); n > 0 && s.sent[n-1].arrives.After(arrives) {
		arrives = s.sent[n-1].arrives
	}
	s.sent = append(s.sent, message{data, arrives})
	s.notify()
	return nil
}

// RecvMsg blocks until the server's next message has arrived.
func (c clientSide) RecvMsg(into any) error {
	s := c.s
	for {
		s.mu.Lock()
		var arrival <-chan time.Time
		mute := s.line.isSilent()
		switch {
		case mute:
		case len(s.sent) > 0:
			if wait := time.Until(s.sent[0].arrives); wait > 0 {
				arrival = time.After(wait)
				break
			}
			data := s.sent[0].data
			s.sent = s.sent[1:]
			s.mu.Unlock()
			return into.(decoder).UnmarshalVT(data)
		case s.ended:
			defer s.mu.Unlock()
			return s.outcome
		}
		s.mu.Unlock()
		select {
		case <-arrival:
		case <-s.changed:
		case <-s.line.broken:
			return errBroken
		case <-s.ctx.Done():
			return status.FromContextError(s.ctx.Err()).Err()
		}
	}
}
