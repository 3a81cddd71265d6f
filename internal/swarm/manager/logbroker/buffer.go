package logbroker

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/wake"
)

const (
	// maxBuffer is the size in bytes from which on a reader's buffer blocks its nodes.
	maxBuffer = 1 << 20
	overhead  = 300 // overhead is the approximate size of a message beyond its encoded size, in bytes
	// readTimeout is how long a reader may pause, as with a pager.
	readTimeout = 10 * time.Minute
)

var (
	errTooSlow = status.Errorf(codes.ResourceExhausted, "logs: the client has read nothing for %v: subscribe again, with --since or --tail to get the rest", readTimeout)
	errClosed  = status.Error(codes.NotFound, "the subscription has ended")
)

// buffer holds messages between the publishing nodes and the reader.
type buffer struct {
	changed wake.Signal // there are messages, or it is closed

	mu       sync.Mutex // guards the fields below
	messages []*swarmv1.LogMessage
	size     int
	space    wake.Broadcast // notified when the buffer was emptied
	err      error          // why it was closed
}

func newBuffer() *buffer {
	return &buffer{changed: wake.New()}
}

// put blocks until there is space. After readTimeout it closes the buffer.
func (b *buffer) put(ctx context.Context, messages []*swarmv1.LogMessage) error {
	size := 0
	for _, m := range messages {
		size += proto.Size(m) + overhead
	}
	late := time.NewTimer(readTimeout)
	defer late.Stop()
	for {
		space, err := b.tryPut(messages, size)
		if space == nil || err != nil {
			return err
		}
		select {
		case <-space:
			late.Reset(readTimeout) // the space may be used by others, but the reader is active
		case <-late.C:
			b.close(errTooSlow)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// tryPut returns a channel that is closed when there is space, or nil if the messages were added.
func (b *buffer) tryPut(messages []*swarmv1.LogMessage, size int) (space <-chan struct{}, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.err != nil:
		return nil, errClosed
	case b.size >= maxBuffer:
		return b.space.Next(), nil
	}
	b.messages = append(b.messages, messages...)
	b.size += size
	b.changed.Notify()
	return nil, nil
}

// take empties the buffer. It returns an error if the buffer is closed.
func (b *buffer) take() ([]*swarmv1.LogMessage, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	taken := b.messages
	b.messages, b.size = nil, 0
	b.space.Notify()
	return taken, b.err
}

// close makes all blocked calls of put return.
func (b *buffer) close(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err == nil {
		b.err = err
		b.space.Notify()
		b.changed.Notify()
	}
}
