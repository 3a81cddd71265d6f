package transport

import (
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/skep/skep/internal/lib/wake"
)

const (
	// At most maxQueued messages with maxQueuedBytes of entries are queued for a peer.
	maxQueued      = 4096
	maxQueuedBytes = 64 << 20
	// maxBatch is the most bytes in a batch, unless a single message is larger. With the largest
	// entry a batch stays below 4 MiB, the limit of gRPC servers.
	maxBatch = 1 << 20
)

// queue holds the messages for one peer. It rejects messages that exceed its limits.
type queue struct {
	wake wake.Signal // there may be messages

	mu       sync.Mutex // guards the fields below
	messages []*raftpb.Message
	bytes    int
}

func newQueue() *queue { return &queue{wake: wake.New()} }

// weight returns the approximate size of a message in memory.
func weight(m *raftpb.Message) int {
	n := 64 + len(m.GetContext())
	for _, e := range m.GetEntries() {
		n += 32 + len(e.GetData())
	}
	return n
}

func (q *queue) put(m *raftpb.Message) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	w := weight(m)
	if len(q.messages) >= maxQueued || q.bytes+w > maxQueuedBytes {
		return false
	}
	q.messages = append(q.messages, m)
	q.bytes += w
	q.wake.Notify()
	return true
}

// take returns the next batch of messages, or nil if the queue is empty.
func (q *queue) take() []*raftpb.Message {
	q.mu.Lock()
	defer q.mu.Unlock()
	n, bytes := 0, 0
	for _, m := range q.messages {
		if w := weight(m); n == 0 || bytes+w <= maxBatch {
			n++
			bytes += w
			continue
		}
		break
	}
	batch := q.messages[:n:n]
	q.messages = q.messages[n:]
	q.bytes -= bytes
	if len(q.messages) == 0 {
		q.messages = nil // release the memory of sent messages
	} else {
		q.wake.Notify()
	}
	return batch
}

// drop removes all messages.
func (q *queue) drop() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.messages, q.bytes = nil, 0
}

func (q *queue) empty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.messages) == 0
}
