package enroll_test

import (
	"context"
	"net"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

func must[T any](v T, err error) func(t testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

var (
	workerSubject  = ca.Subject{NodeID: "worker", ClusterID: "cluster", Role: swarmv1.NodeRole_WORKER}
	managerSubject = ca.Subject{NodeID: "manager", ClusterID: "cluster", Role: swarmv1.NodeRole_MANAGER}
)

// manager issues every certificate that is requested.
type manager struct {
	swarmv1.UnimplementedCAServer
	swarmv1.UnimplementedNodeCAServer
	identity *ca.Identity

	mu     sync.Mutex // guards what follows
	root   *ca.Root   // signs certificates
	grant  ca.Subject // subject of issued certificates
	busy   int        // number of calls that fail before one succeeds
	asked  int
	issued *swarmv1.Certificate
}

func newManager(t testing.TB) *manager {
	t.Helper()
	root := must(ca.CreateRoot())(t)
	chain, key := issue(t, root, managerSubject)
	return &manager{root: root, grant: workerSubject, identity: must(ca.NewIdentity(chain, key, root.Bundle()))(t)}
}

func (m *manager) change(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func issue(t testing.TB, root *ca.Root, s ca.Subject) (chain, key []byte) {
	t.Helper()
	csr, key, err := ca.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	return must(root.Sign(csr, s, 0))(t), key
}

func (m *manager) GetRootCACertificate(context.Context, *swarmv1.GetRootCACertificateRequest) (*swarmv1.GetRootCACertificateResponse, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &swarmv1.GetRootCACertificateResponse{Certificate: m.root.Bundle()}, nil
}

func (m *manager) IssueNodeCertificate(_ context.Context, r *swarmv1.IssueNodeCertificateRequest) (*swarmv1.IssueNodeCertificateResponse, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.asked++; m.asked <= m.busy {
		return nil, status.Error(codes.Unavailable, "there is no leader")
	}
	chain, err := m.root.Sign(r.GetCsr(), m.grant, 0)
	m.issued = &swarmv1.Certificate{Csr: r.GetCsr(), Certificate: chain, Status: &swarmv1.IssuanceStatus{State: swarmv1.IssuanceStatus_ISSUED}}
	return &swarmv1.IssueNodeCertificateResponse{NodeId: m.grant.NodeID}, err
}

func (m *manager) NodeCertificateStatus(context.Context, *swarmv1.NodeCertificateStatusRequest) (*swarmv1.NodeCertificateStatusResponse, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &swarmv1.NodeCertificateStatusResponse{Status: m.issued.GetStatus(), Certificate: m.issued}, nil
}

// serve serves the manager until stop is called.
func (m *manager) serve(server *rpc.Server, listener net.Listener) (stop func()) {
	swarmv1.RegisterCAServer(server, m)
	swarmv1.RegisterNodeCAServer(server, m)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = server.Serve(listener)
	}()
	return func() {
		server.Stop()
		<-done
	}
}

// connectInProcess serves the manager on an in-process pipe, so that tests can use virtual time.
func (m *manager) connectInProcess() (connect func(context.Context) (*grpc.ClientConn, func(bool), error), stop func()) {
	pipe := rpc.NewPipe()
	stop = m.serve(rpc.NewLocalServer(rpc.ServerConfig{Identity: m.identity}), pipe)
	return func(context.Context) (*grpc.ClientConn, func(bool), error) {
		conn, err := pipe.Connect()
		return conn, func(bool) { conn.Close() }, err
	}, stop
}
