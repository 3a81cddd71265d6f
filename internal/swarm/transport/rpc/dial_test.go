package rpc_test

import (
	"crypto/tls"
	"net"
	"sync"
	"testing"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// Managers on Docker Engine 20.10 stop negotiating a protocol after renewing their certificate.
func TestDial_acceptsManagersWithoutALPN(t *testing.T) {
	s := newSwarm(t)
	config := s.identity("engine", "ours", manager).ServerTLS()
	config.NextProtos = nil
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	swarmv1.RegisterHealthServer(server, rpc.NewHealth())
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(tls.NewListener(listener, config)) })
	defer serving.Wait()
	defer server.Stop()

	conn, err := rpc.Dial(listener.Addr().String(), s.identity("node", "ours", worker).ClientTLS(ca.ManagerName))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := swarmv1.NewHealthClient(conn).Check(t.Context(), &swarmv1.HealthCheckRequest{}); err != nil {
		t.Error(err)
	}
}
