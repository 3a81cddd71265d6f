package rpc

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto" // the codec below wraps it
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// frame is an undecoded message, for calls that are forwarded.
type frame struct{ data mem.BufferSlice }

// decode unmarshals the message into m. The frame stays valid.
func (f *frame) decode(m any) error { return codec{}.Unmarshal(f.data, m) }

func (f *frame) free() {
	f.data.Free()
	f.data = nil
}

// Encoded is a message that is already encoded as protobuf. Its buffers are released after sending,
// so buffers that several messages share need a reference for each.
type Encoded interface {
	Encode() (mem.BufferSlice, error)
}

// codec is gRPC's protobuf codec, but passes frames through unchanged, and encodes and decodes
// assignments, which are most of what managers send, without reflection.
type codec struct {
	// buffers is optional. gRPC's own pool takes and clears a megabyte for each message of more than 32 KiB.
	buffers mem.BufferPool
}

// largeMessage is the size in bytes above which a message is encoded into the codec's buffers.
const largeMessage = 32 << 10

func newServerCodec() codec {
	return codec{buffers: mem.NewTieredBufferPool(64<<10, 128<<10, 256<<10, 512<<10, 1<<20)}
}

// useCodecForAssignments makes a client decode assignments with codec. Other calls keep gRPC's own codec.
func useCodecForAssignments(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer,
	opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if method == swarmv1.Dispatcher_Assignments_FullMethodName {
		opts = append(slices.Clip(opts), grpc.ForceCodecV2(codec{}))
	}
	return open(ctx, desc, conn, method, opts...)
}

var _ encoding.CodecV2 = codec{}

// Name returns the name that clients request by default.
func (codec) Name() string { return "proto" }

// Marshal implements encoding.CodecV2.
func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	if f, ok := v.(*frame); ok {
		f.data.Ref() // gRPC frees buffers after sending
		return f.data, nil
	}
	if e, ok := v.(Encoded); ok {
		return e.Encode()
	}
	if m, ok := v.(*swarmv1.AssignmentsMessage); ok {
		data, err := m.MarshalVT()
		return mem.BufferSlice{mem.SliceBuffer(data)}, err
	}
	if m, ok := v.(proto.Message); ok && c.buffers != nil && proto.Size(m) > largeMessage {
		return c.marshalPooled(m)
	}
	return encoding.GetCodecV2("proto").Marshal(v)
}

func (c codec) marshalPooled(m proto.Message) (_ mem.BufferSlice, err error) {
	buffer := c.buffers.Get(proto.Size(m))
	if *buffer, err = (proto.MarshalOptions{UseCachedSize: true}).MarshalAppend((*buffer)[:0], m); err != nil {
		return nil, err
	}
	return mem.BufferSlice{mem.NewBuffer(buffer, c.buffers)}, nil
}

// Unmarshal implements encoding.CodecV2.
func (codec) Unmarshal(data mem.BufferSlice, v any) error {
	if f, ok := v.(*frame); ok {
		data.Ref()
		f.data = data
		return nil
	}
	if m, ok := v.(*swarmv1.AssignmentsMessage); ok {
		buffer := data.MaterializeToBuffer(mem.DefaultBufferPool())
		defer buffer.Free()
		return m.UnmarshalVT(buffer.ReadOnlyData())
	}
	return encoding.GetCodecV2("proto").Unmarshal(data, v)
}
