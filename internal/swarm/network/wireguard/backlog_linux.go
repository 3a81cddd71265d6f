package wireguard

import (
	"sync"
	"time"
)

const (
	// maxBacklog is the number of packets in one direction from which no more are read. wireguard-go
	// keeps each packet in a buffer of 64 KiB, and itself limits only the number of batches, to 1,024.
	maxBacklog = 256

	// stallTimeout is how long a full backlog may stand still before its packets count as lost.
	stallTimeout = 10 * time.Millisecond
)

// backlog tracks the packets that wireguard-go has read and not yet written, so that further ones
// wait in the kernel, where they take less memory. wireguard-go does not report the packets that it
// drops. So a packet is known by its buffer: once that is used again, it is not counted twice.
type backlog struct {
	progress chan struct{} // holds a signal if packets were written

	mu      sync.Mutex // guards buffers
	buffers map[*byte]struct{}
}

func newBacklog() *backlog {
	return &backlog{progress: make(chan struct{}, 1), buffers: map[*byte]struct{}{}}
}

// add records packets that were read.
func (b *backlog) add(buffers [][]byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, buffer := range buffers {
		b.buffers[&buffer[0]] = struct{}{}
	}
}

// remove records packets that are being written.
func (b *backlog) remove(buffers [][]byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, buffer := range buffers {
		delete(b.buffers, &buffer[0])
	}
	select {
	case b.progress <- struct{}{}:
	default:
	}
}

// waitForRoom blocks while the backlog is full. If nothing is written for stallTimeout, as with packets
// for a peer that is down, it forgets all packets and returns true.
func (b *backlog) waitForRoom() (stalled bool) {
	for b.size() >= maxBacklog {
		select {
		case <-b.progress:
		case <-time.After(stallTimeout):
			b.mu.Lock()
			clear(b.buffers)
			b.mu.Unlock()
			return true
		}
	}
	return false
}

func (b *backlog) size() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.buffers)
}
