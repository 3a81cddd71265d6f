package rpc

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// activeHandshakes is how many handshakes a server works on at a time. If it began thousands at
	// once, the heartbeats of connected nodes would wait behind them, and these nodes would reconnect too.
	activeHandshakes = 64
	// slowHandshake is the time after which a handshake no longer counts as active, so that clients
	// which stall cannot keep others waiting for long.
	slowHandshake = 500 * time.Millisecond
	// maxHandshakes is how many handshakes may wait or run; further connections are closed.
	maxHandshakes = 16384
	// maxHandshakeWait leaves a handshake a part of handshakeTimeout, which includes the wait.
	maxHandshakeWait = 20 * time.Second
)

var errTooManyHandshakes = errors.New("too many concurrent handshakes")

// handshakeQueue lets handshakes begin in the order of their arrival.
type handshakeQueue struct {
	all    atomic.Int32
	active chan struct{} // has an element for each active handshake
}

func newHandshakeQueue() *handshakeQueue {
	return &handshakeQueue{active: make(chan struct{}, activeHandshakes)}
}

// run calls handshake when its turn has come.
func (q *handshakeQueue) run(handshake func() error) error {
	defer q.all.Add(-1)
	if q.all.Add(1) > maxHandshakes {
		return errTooManyHandshakes
	}
	select {
	case q.active <- struct{}{}:
	case <-time.After(maxHandshakeWait):
		return errTooManyHandshakes
	}
	release := sync.OnceFunc(func() { <-q.active })
	defer release()
	defer time.AfterFunc(slowHandshake, release).Stop()
	return handshake()
}
