package tunnel_test

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/swarm/transport/rpc/tunnel"
)

// pair connects a node and a manager through in-memory pipes.
func pair(ctx context.Context, serve func(net.Conn)) (hub *tunnel.Dialer, cut func(), stop func()) {
	hub = tunnel.NewDialer(nil)
	var deaf atomic.Bool
	door := tunnel.NewListener(tunnel.ListenerConfig{
		Managers: func() ([]tunnel.Manager, <-chan struct{}) { return []tunnel.Manager{{NodeID: "boss"}}, nil },
		Dial: func(context.Context, tunnel.Manager) (net.Conn, error) {
			if deaf.Load() {
				return nil, errors.New("cut off")
			}
			ours, theirs := net.Pipe()
			hub.HandleConn(&cuttableConn{Conn: theirs, isCut: &deaf}, "node")
			return ours, nil
		},
	})
	ctx, cancel := context.WithCancel(ctx)
	go door.Run(ctx)
	go func() {
		for {
			conn, err := door.Accept()
			if err != nil {
				return
			}
			go serve(conn)
		}
	}()
	return hub, func() { deaf.Store(true) }, func() {
		cancel()
		door.Close()
		hub.Close()
		synctest.Wait()
	}
}

// cuttableConn is a connection that can be cut: it then drops all data without an error.
type cuttableConn struct {
	net.Conn
	isCut *atomic.Bool
}

func (c *cuttableConn) Write(p []byte) (int, error) {
	if c.isCut.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *cuttableConn) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		if err != nil || !c.isCut.Load() {
			return n, err
		}
	}
}

// A node whose network fails cannot close its connection: the manager must detect that.
func TestDialer_closesHalfOpenControlConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub, cut, stop := pair(t.Context(), func(c net.Conn) { c.Close() })
		defer stop()
		conn, err := hub.Dial(t.Context(), "node")
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
		time.Sleep(time.Hour) // heartbeats keep the connection open
		if conn, err = hub.Dial(t.Context(), "node"); err != nil {
			t.Fatal(err)
		}
		conn.Close()
		cut()
		if _, err := hub.Dial(t.Context(), "node"); err == nil {
			t.Error("Dial succeeded to an unreachable node")
		}
		time.Sleep(26 * time.Second)
		began := time.Now()
		if _, err := hub.Dial(t.Context(), "node"); !errors.Is(err, tunnel.ErrNotConnected) || time.Since(began) > 3*time.Second {
			t.Errorf("Dial after the heartbeat timeout: got %v after %s, want ErrNotConnected within 3s", err, time.Since(began))
		}
	})
}

func TestListener_limitsConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		idle := make(chan struct{})
		hub, _, stop := pair(t.Context(), func(c net.Conn) { <-idle; c.Close() })
		defer stop()
		defer close(idle)
		var open []io.Closer
		refused := 0
		for range 10_000 {
			conn, err := hub.Dial(t.Context(), "node")
			switch {
			case err == nil:
				open = append(open, conn)
			case strings.Contains(err.Error(), "end some streams"):
				refused++
			default:
				t.Fatal(err)
			}
		}
		if len(open) != 1024 || refused != 10_000-1024 {
			t.Errorf("of 10,000 connections %d were accepted and %d refused, want 1024 accepted", len(open), refused)
		}
		for _, conn := range open {
			conn.Close()
		}
	})
}
