package rpc_test

import (
	"crypto/tls"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/ca/catest"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

func TestServer_authorizesByCertificate(t *testing.T) {
	s := newSwarm(t)
	m := s.member("m1")
	anonymous, err := catest.JoiningTLS(s.root.Bundle())
	if err != nil {
		t.Fatal(err)
	}
	foreign := newSwarm(t).identity("w1", "ours", worker).ClientTLS(ca.ManagerName)
	foreign.VerifyConnection = nil // it would not connect to m either
	expired := s.identity("w1", "ours", worker).ClientTLS(ca.ManagerName)
	expired.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return s.shortLived("w1", -1), nil
	}
	for _, c := range []struct {
		name                     string
		tls                      *tls.Config
		root, heartbeat, getNode codes.Code
	}{
		{"nobody", anonymous, codes.OK, codes.PermissionDenied, codes.PermissionDenied},
		{"a worker", s.identity("w1", "ours", worker).ClientTLS(ca.ManagerName), codes.OK, codes.OK, codes.PermissionDenied},
		{"a manager", s.identity("m2", "ours", manager).ClientTLS(ca.ManagerName), codes.OK, codes.OK, codes.OK},
		{"a manager that was demoted", s.identity("demoted", "ours", manager).ClientTLS(ca.ManagerName), codes.OK, codes.OK, codes.PermissionDenied},
		{"a removed manager", s.identity("removed", "ours", manager).ClientTLS(ca.ManagerName), codes.PermissionDenied, codes.PermissionDenied, codes.PermissionDenied},
		{"a manager of another swarm under the same root", s.identity("m2", "theirs", manager).ClientTLS(ca.ManagerName), codes.PermissionDenied, codes.PermissionDenied, codes.PermissionDenied},
		{"a worker under another root", foreign, codes.Unavailable, codes.Unavailable, codes.Unavailable},
		{"a worker whose certificate has expired", expired, codes.Unavailable, codes.Unavailable, codes.Unavailable},
	} {
		t.Run(c.name, func(t *testing.T) {
			conn, err := rpc.Dial(m.addr, c.tls)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = conn.Close() }()
			ctx := within(t)
			_, err = swarmv1.NewCAClient(conn).GetRootCACertificate(ctx, &swarmv1.GetRootCACertificateRequest{})
			check(t, "GetRootCACertificate", err, c.root)
			_, err = swarmv1.NewDispatcherClient(conn).Heartbeat(ctx, &swarmv1.HeartbeatRequest{})
			check(t, "Heartbeat", err, c.heartbeat)
			_, err = swarmv1.NewControlClient(conn).GetNode(ctx, &swarmv1.GetNodeRequest{})
			check(t, "GetNode", err, c.getNode)
		})
	}
}

func check(t *testing.T, what string, err error, want codes.Code) {
	t.Helper()
	if got := status.Code(err); got != want {
		t.Errorf("%s: got %v, want %v", what, err, want)
	}
}

func TestServer_acceptsForwardedCallsOnlyFromManagers(t *testing.T) {
	s := newSwarm(t)
	m := s.member("m1")
	anonymous, err := catest.JoiningTLS(s.root.Bundle())
	if err != nil {
		t.Fatal(err)
	}
	nobody, err := rpc.Dial(m.addr, anonymous)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = nobody.Close() }()
	forged := func(cn, org, ou string) metadata.MD {
		return metadata.Pairs("forwarded_cert", "true", "forwarded_cert_cn", cn, "forwarded_cert_org", org, "forwarded_cert_ou", ou, "remote_addr", "10.0.0.9:1", "redirect", "@")
	}
	aManager := s.dial(m, s.identity("m2", "ours", manager))
	for _, c := range []struct {
		name string
		conn *grpc.ClientConn
		md   metadata.MD
		want codes.Code
	}{
		{"an anonymous client with the identity of a manager", nobody, forged("m1", "ours", ca.ManagerName), codes.PermissionDenied},
		{"a worker as a manager", s.dial(m, s.identity("w1", "ours", worker)), forged("m1", "ours", ca.ManagerName), codes.PermissionDenied},
		{"a worker with a redirect only", s.dial(m, s.identity("w1", "ours", worker)), metadata.Pairs("redirect", "@"), codes.PermissionDenied},
		{"a removed manager as another", s.dial(m, s.identity("removed", "ours", manager)), forged("m1", "ours", ca.ManagerName), codes.PermissionDenied},
		{"the control socket", m.local, forged("m1", "ours", ca.ManagerName), codes.PermissionDenied},
		{"a manager for a removed node", aManager, forged("removed", "ours", ca.WorkerName), codes.PermissionDenied},
		{"a manager for another swarm's node", aManager, forged("w1", "theirs", ca.WorkerName), codes.PermissionDenied},
		{"a manager for a node without a role", aManager, forged("w1", "ours", ""), codes.PermissionDenied},
		{"a manager for a role without a node", aManager, forged("", "", ca.ManagerName), codes.PermissionDenied},
		{"a manager that forwards an anonymous client", aManager, forged("", "", ""), codes.PermissionDenied},
		{"a manager for a worker", aManager, forged("w1", "ours", ca.WorkerName), codes.OK},
	} {
		t.Run(c.name, func(t *testing.T) {
			ctx := metadata.NewOutgoingContext(within(t), c.md)
			_, err := swarmv1.NewDispatcherClient(c.conn).Heartbeat(ctx, &swarmv1.HeartbeatRequest{})
			check(t, "Heartbeat", err, c.want)
		})
	}
}

func TestServer_servesBackupsOnlyOnTheControlSocket(t *testing.T) {
	s := newSwarm(t)
	m := s.member("m1")
	for conn, want := range map[*grpc.ClientConn]codes.Code{m.local: codes.Unimplemented, s.dial(m, s.identity("m2", "ours", manager)): codes.PermissionDenied} {
		stream, err := skepv1.NewBackupClient(conn).Read(within(t), &skepv1.BackupRequest{})
		if err != nil {
			t.Fatal(err)
		}
		_, err = stream.Recv()
		check(t, "Read", err, want)
	}
}

func TestServer_recoversFromAPanicInAService(t *testing.T) {
	m := newSwarm(t).member("m1")
	_, err := swarmv1.NewDispatcherClient(m.local).Heartbeat(within(t), &swarmv1.HeartbeatRequest{SessionId: "panic"})
	check(t, "Heartbeat", err, codes.Internal)
	_, err = swarmv1.NewDispatcherClient(m.local).Heartbeat(within(t), &swarmv1.HeartbeatRequest{})
	check(t, "Heartbeat", err, codes.OK)
}

func TestServer_limitsMessageAndHeaderSize(t *testing.T) {
	s := newSwarm(t)
	client := swarmv1.NewDispatcherClient(s.dial(s.member("m1"), s.identity("w1", "ours", worker)))
	_, err := client.Heartbeat(within(t), &swarmv1.HeartbeatRequest{SessionId: strings.Repeat("x", 5<<20)})
	check(t, "a long message", err, codes.ResourceExhausted)
	ctx := metadata.AppendToOutgoingContext(within(t), "long", strings.Repeat("x", 1<<20))
	if _, err = client.Heartbeat(ctx, &swarmv1.HeartbeatRequest{}); err == nil {
		t.Error("a header of 1 MiB was accepted")
	}
}

func TestServer_limitsConcurrentCallsOfANode(t *testing.T) {
	s := newSwarm(t)
	m := s.member("m1")
	client := swarmv1.NewDispatcherClient(s.dial(m, s.identity("w1", "ours", worker)))
	for i := range 300 {
		stream, err := client.Session(within(t), &swarmv1.SessionRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err = stream.Recv(); status.Code(err) == codes.ResourceExhausted && i >= 100 {
			return
		} else if err != nil {
			t.Fatalf("call %d: %v", i, err)
		}
	}
	t.Error("300 concurrent calls were accepted")
}

func TestServer_closesConnectionsWhenCertificatesExpire(t *testing.T) {
	s := newSwarm(t)
	m := s.member("m1")
	config := s.identity("w1", "ours", worker).ClientTLS(ca.ManagerName)
	// On a busy machine the certificate may expire before it is used: retry with a longer validity.
	var refused error
	for _, seconds := range []int{1, 2, 4, 8} {
		cert := s.shortLived("w1", seconds)
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cert, nil }
		conn, err := rpc.Dial(m.addr, config)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close() }()
		stream, err := swarmv1.NewDispatcherClient(conn).Session(within(t), &swarmv1.SessionRequest{})
		if err == nil {
			_, err = stream.Recv()
		}
		if err != nil {
			refused = err
			continue
		}
		for err == nil {
			_, err = stream.Recv()
		}
		check(t, "Session", err, codes.Unavailable)
		return
	}
	t.Fatalf("no short-lived certificate was accepted: %v", refused)
}

func TestServer_acceptsEnginesWithoutALPN(t *testing.T) {
	s := newSwarm(t)
	m := s.member("m1")
	config := s.identity("w1", "ours", worker).ClientTLS(ca.ManagerName)
	config.NextProtos = nil
	conn, err := tls.Dial("tcp", m.addr, config)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if _, err := conn.Write([]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00")); err != nil {
		t.Fatal(err)
	}
	var settings [9]byte
	if _, err := conn.Read(settings[:]); err != nil || settings[3] != 4 {
		t.Errorf("got the frame %x, %v; want HTTP/2 settings", settings, err)
	}
}

func TestLocalServer_givesSocketClientsThisManagersIdentity(t *testing.T) {
	s := newSwarm(t)
	m := &member{id: "m1", identity: s.identity("m1", "ours", manager)}
	server := rpc.NewLocalServer(rpc.ServerConfig{Identity: m.identity})
	swarmv1.RegisterControlServer(server, m)
	socket := filepath.Join(t.TempDir(), "control.sock")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()
	conn, err := rpc.Dial("unix:"+socket, &tls.Config{InsecureSkipVerify: true}) // as swarmctl does
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if _, err := swarmv1.NewControlClient(conn).GetNode(within(t), &swarmv1.GetNodeRequest{}); err != nil {
		t.Fatal(err)
	}
	want := rpc.Caller{NodeID: "m1", ClusterID: "ours", Role: manager, Local: true}
	if got := m.takeCallers(); len(got) != 1 || got[0] != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestHealth_returnsTheStatusThatWasSet(t *testing.T) {
	h := rpc.NewHealth()
	h.Set(rpc.HealthRaft, true)
	h.Set(rpc.HealthControl, false)
	for service, want := range map[string]swarmv1.HealthCheckResponse_ServingStatus{
		"": swarmv1.HealthCheckResponse_SERVING, "Raft": swarmv1.HealthCheckResponse_SERVING, "ControlAPI": swarmv1.HealthCheckResponse_NOT_SERVING,
	} {
		if r, err := h.Check(t.Context(), &swarmv1.HealthCheckRequest{Service: service}); err != nil || r.GetStatus() != want {
			t.Errorf("%q: %v, %v", service, r, err)
		}
	}
	_, err := h.Check(t.Context(), &swarmv1.HealthCheckRequest{Service: "Else"})
	check(t, "Check", err, codes.NotFound)
}
