package rpc

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestHandshakeQueue_runsFewAtATimeAndAllInTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clients, each = 10 * activeHandshakes, slowHandshake / 5
		q, began := newHandshakeQueue(), time.Now()
		var all sync.WaitGroup
		for range clients {
			all.Go(func() {
				if err := q.run(func() error { time.Sleep(each); return nil }); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		if took := time.Since(began); took != 10*each {
			t.Errorf("ten rounds of %v took %v", each, took)
		}
	})
}

func TestHandshakeQueue_doesNotWaitLongForClientsThatStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, began := newHandshakeQueue(), time.Now()
		_, end := stall(q, activeHandshakes)
		defer end()
		err := q.run(func() error { return nil })
		if took := time.Since(began); err != nil || took != slowHandshake {
			t.Errorf("got %v after %v, want a handshake after %v", err, took, slowHandshake)
		}
	})
}

func TestHandshakeQueue_dropsClientsThatHaveWaitedTooLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newHandshakeQueue()
		refused, end := stall(q, int(maxHandshakeWait/slowHandshake+2)*activeHandshakes)
		defer end()
		time.Sleep(maxHandshakeWait - time.Millisecond)
		if n := refused.Load(); n > 0 {
			t.Errorf("%d clients were dropped early", n)
		}
		time.Sleep(2 * time.Millisecond)
		if n := refused.Load(); n < activeHandshakes {
			t.Errorf("only %d clients were dropped", n)
		}
	})
}

func TestHandshakeQueue_refusesClientsWhenItIsFull(t *testing.T) {
	q := newHandshakeQueue()
	q.all.Store(maxHandshakes)
	if err := q.run(func() error { return nil }); !errors.Is(err, errTooManyHandshakes) {
		t.Errorf("got %v", err)
	}
	q.all.Add(-1)
	if err := q.run(func() error { return nil }); err != nil {
		t.Errorf("with room for one more: %v", err)
	}
}

func TestServerHandshake_waitsForItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, began := &serverCredentials{config: &tls.Config{}, handshakes: newHandshakeQueue()}, time.Now()
		_, end := stall(server.handshakes, activeHandshakes)
		defer end()
		accepted, client := net.Pipe()
		_ = client.Close()
		_, _, err := server.ServerHandshake(accepted)
		if took := time.Since(began); !errors.Is(err, io.EOF) || took != slowHandshake {
			t.Errorf("got %v after %v, want EOF after %v", err, took, slowHandshake)
		}
	})
}

// stall queues handshakes that last until end is called.
func stall(q *handshakeQueue, clients int) (refused *atomic.Int32, end func()) {
	refused = new(atomic.Int32)
	ended := make(chan struct{})
	var all sync.WaitGroup
	for range clients {
		all.Go(func() {
			if q.run(func() error { <-ended; return nil }) != nil {
				refused.Add(1)
			}
		})
	}
	synctest.Wait()
	return refused, func() { close(ended); all.Wait() }
}
