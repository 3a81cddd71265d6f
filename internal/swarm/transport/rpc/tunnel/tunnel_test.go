package tunnel_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/ca/catest"
	"github.com/skep/skep/internal/swarm/transport/rpc"
	"github.com/skep/skep/internal/swarm/transport/rpc/tunnel"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// swarm is a manager's port, whose Dialer handles the connections of nodes.
type swarm struct {
	t    *testing.T
	root *ca.Root
	hub  *tunnel.Dialer
	addr string // of the manager
}

func newSwarm(t *testing.T) *swarm {
	t.Helper()
	s := &swarm{t: t, root: catest.Root(t), hub: tunnel.NewDialer(nil)}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := rpc.NewServer(rpc.ServerConfig{
		Identity: s.identity("boss", "ours", swarmv1.NodeRole_MANAGER),
		Blocked:  func(id string) bool { return id == "removed" },
		Others:   map[string]func(net.Conn, string){tunnel.Protocol: s.hub.HandleConn},
	})
	s.addr = l.Addr().String()
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(l) })
	t.Cleanup(func() {
		server.Stop()
		s.hub.Close()
		serving.Wait()
	})
	return s
}

func (s *swarm) identity(id, cluster string, role swarmv1.NodeRole) *ca.Identity {
	s.t.Helper()
	return catest.Identity(s.t, s.root, id, cluster, role)
}

// dial connects to the manager as a worker.
func (s *swarm) dial(id, cluster string) (net.Conn, error) {
	config := s.identity(id, cluster, swarmv1.NodeRole_WORKER).ClientTLS(ca.ManagerName)
	config.NextProtos = []string{tunnel.Protocol}
	return (&tls.Dialer{Config: config}).DialContext(s.t.Context(), "tcp", s.addr)
}

// listen starts a node's Listener and calls serve for each connection.
func (s *swarm) listen(id string, serve func(*tunnel.Conn)) {
	s.t.Helper()
	d := tunnel.NewListener(tunnel.ListenerConfig{
		Managers: func() ([]tunnel.Manager, <-chan struct{}) { return []tunnel.Manager{{NodeID: "boss"}}, nil },
		Dial:     func(context.Context, tunnel.Manager) (net.Conn, error) { return s.dial(id, "ours") },
	})
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { d.Run(ctx) })
	running.Go(func() {
		for {
			conn, err := d.Accept()
			if err != nil {
				return
			}
			running.Go(func() {
				defer conn.Close()
				serve(conn.(*tunnel.Conn))
			})
		}
	})
	s.t.Cleanup(func() {
		stop()
		d.Close()
		running.Wait()
	})
}

func TestDial_reachesANodeThatOpensNoPort(t *testing.T) {
	s := newSwarm(t)
	s.listen("node", func(c *tunnel.Conn) {
		text, _ := io.ReadAll(c) // until CloseWrite; the other direction stays open
		_, _ = io.WriteString(c, c.Manager+" "+c.RemoteAddr().String()+" said "+string(text))
	})
	var asking sync.WaitGroup
	for range 50 {
		asking.Go(func() {
			conn, err := s.hub.Dial(t.Context(), "node")
			if err != nil {
				t.Error(err)
				return
			}
			defer conn.Close()
			_, _ = io.WriteString(conn, "hello")
			if err := conn.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
				t.Error(err)
			}
			if text, err := io.ReadAll(conn); err != nil || string(text) != "boss boss said hello" {
				t.Errorf("got %q, %v", text, err)
			}
		})
	}
	asking.Wait()
}

func TestDial_failsForUnknownNodes(t *testing.T) {
	s := newSwarm(t)
	if _, err := s.hub.Dial(t.Context(), "nobody"); !errors.Is(err, tunnel.ErrNotConnected) {
		t.Errorf("got %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.hub.Dial(ctx, "nobody"); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

// A worker that learns another node's token cannot use it.
func TestHandleConn_acceptsTokensOnlyFromTheirNode(t *testing.T) {
	s := newSwarm(t)
	victim, err := s.dial("victim", "ours")
	if err != nil {
		t.Fatal(err)
	}
	defer victim.Close()
	_, _ = io.WriteString(victim, "line\n")
	dialled := make(chan string, 1)
	go func() {
		conn, err := s.hub.Dial(t.Context(), "victim")
		if err != nil {
			dialled <- err.Error()
			return
		}
		defer conn.Close()
		who := make([]byte, 6)
		_, _ = io.ReadFull(conn, who)
		dialled <- string(who)
	}()
	token, err := bufio.NewReader(victim).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"thief", "victim"} {
		conn, err := s.dial(id, "ours")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "conn "+token)
		if id == "thief" {
			if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
				t.Errorf("another node's connection was accepted: %v", err)
			}
			continue
		}
		_, _ = io.WriteString(conn, id)
	}
	if who := <-dialled; who != "victim" {
		t.Errorf("the manager received the connection of %q, want that of \"victim\"", who)
	}
}

func TestHandleConn_closesInvalidConnections(t *testing.T) {
	s := newSwarm(t)
	for _, c := range []struct{ name, node, cluster, says string }{
		{"a node of another swarm", "node", "theirs", "line\n"},
		{"one that was removed", "removed", "ours", "line\n"},
		{"no greeting", "node", "ours", "GET / HTTP/1.1\r\n"},
		{"a greeting without end", "node", "ours", strings.Repeat("x", 1<<16)},
		{"an unknown token", "node", "ours", "conn AAAA\n"},
	} {
		conn, err := s.dial(c.node, c.cluster)
		if err != nil {
			continue // in TLS 1.3 the error usually arrives later
		}
		_, _ = io.WriteString(conn, c.says)
		_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
		if _, err := conn.Read(make([]byte, 1)); err == nil || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s: %v", c.name, err)
		}
		conn.Close()
	}
	conn, err := tls.Dial("tcp", s.addr, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{tunnel.Protocol}})
	if err != nil {
		return // the error may arrive this early
	}
	defer conn.Close()
	if _, err := conn.Read(make([]byte, 1)); err == nil {
		t.Error("a client without a certificate was accepted")
	}
}
