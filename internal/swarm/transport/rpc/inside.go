package rpc

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// directMethod is a method of the Control service and its handler.
type directMethod struct {
	impl    any
	handler grpc.MethodHandler
}

// invoke is a client interceptor. If this manager leads, it calls the handler of a Control method
// directly: a response may hold 100,000 tasks, which would otherwise be encoded and decoded with
// everything that they share, and each goroutine on the way through the pipe has to wait for its turn
// on a busy manager.
func (p *Pipe) invoke(ctx context.Context, method string, request, answer any, conn *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	if s := p.server.Load(); s != nil && s.isLeader(ctx) {
		if q, ok := s.direct[method]; ok && (rules[method].idempotent || sendable(request)) {
			return s.callLocal(ctx, method, q, request, answer)
		}
	}
	return next(ctx, method, request, answer, conn, opts...)
}

// sendable reports whether gRPC would accept a request. Others, such as those with invalid UTF-8, must
// not be stored.
func sendable(request any) bool {
	data, err := proto.Marshal(request.(proto.Message))
	return err == nil && len(data) <= maxMessage
}

func (s *Server) isLeader(ctx context.Context) bool {
	if s.cfg.Leader == nil {
		return true
	}
	_, self, err := s.cfg.Leader.LeaderConn(ctx)
	return err == nil && self
}

// callLocal calls the handler of m and makes into share the response's memory.
func (s *Server) callLocal(ctx context.Context, method string, m directMethod, request, into any) (err error) {
	defer s.recoverPanic(method, &err)
	caller, _, err := s.identify(ctx) // a local caller may use all methods
	if err != nil {
		return err
	}
	decode := func(m any) error {
		proto.Merge(m.(proto.Message), request.(proto.Message))
		return nil
	}
	answer, err := m.handler(m.impl, WithCaller(ctx, caller), decode, nil)
	if err != nil {
		if _, is := status.FromError(err); !is {
			err = status.FromContextError(err).Err()
		}
		return err
	}
	from, ok := answer.(proto.Message)
	to, is := into.(proto.Message)
	if !ok || !is {
		return status.Errorf(codes.Internal, "%s returned a %T", method, answer)
	}
	from.ProtoReflect().Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		to.ProtoReflect().Set(field, value)
		return true
	})
	return nil
}
