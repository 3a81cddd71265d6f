package issuer_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/issuer"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// limit is a timeout for tests that hang.
const limit = 3 * time.Minute

func must[T any](v T, err error) func(t testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// swarm is a leader with a running issuer.
type swarm struct {
	t        testing.TB
	store    *store.Store
	root     *ca.Root
	identity *ca.Identity
	issuer   *issuer.Issuer
	me       ca.Subject
}

func newSwarm(t testing.TB) *swarm {
	t.Helper()
	s := &swarm{
		t: t, store: storetest.New(t), root: must(ca.CreateRoot())(t),
		me: ca.Subject{NodeID: randomid.New(), ClusterID: randomid.New(), Role: swarmv1.NodeRole_MANAGER},
	}
	csr, key, err := ca.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	chain := must(s.root.Sign(csr, s.me, 0))(t)
	s.identity = must(ca.NewIdentity(chain, key, s.root.Bundle()))(t)
	cluster := must(issuer.FirstCluster(s.me.ClusterID, s.root, nil))(t)
	s.update(func(tx *store.Tx) error {
		if err := tx.Create(cluster); err != nil {
			return err
		}
		return tx.Create(&swarmv1.Node{
			Id: s.me.NodeID, Role: s.me.Role, Spec: &swarmv1.NodeSpec{DesiredRole: s.me.Role, Membership: swarmv1.NodeSpec_ACCEPTED},
			Certificate: &swarmv1.Certificate{Role: s.me.Role, Cn: s.me.NodeID, Status: &swarmv1.IssuanceStatus{State: swarmv1.IssuanceStatus_ISSUED}},
		})
	})
	s.issuer = newIssuer(s)
	return s
}

func (s *swarm) update(f func(tx *store.Tx) error) {
	s.t.Helper()
	if err := s.store.Update(s.t.Context(), f); err != nil {
		s.t.Fatal(err)
	}
}

// run runs the issuer as on a leader, until the test ends or stop is called.
func (s *swarm) run() (stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(s.t.Context()))
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = s.issuer.Run(ctx)
	}()
	stop = func() {
		cancel()
		<-done
	}
	s.t.Cleanup(stop)
	return stop
}

func (s *swarm) cluster() *swarmv1.Cluster { return s.store.View().Clusters.Get(s.me.ClusterID) }

func (s *swarm) changeCluster(f func(c *swarmv1.Cluster)) {
	s.t.Helper()
	s.update(func(tx *store.Tx) error {
		c := store.Copy(tx.Clusters.Get(s.me.ClusterID))
		f(c)
		return tx.Update(c)
	})
}

// updateSpec changes the CA config like the Control service, and retries after a concurrent update
// of the cluster.
func (s *swarm) updateSpec(config *swarmv1.CAConfig) error {
	s.t.Helper()
	for {
		old := s.cluster()
		next := store.Copy(old)
		next.Spec = &swarmv1.ClusterSpec{Annotations: next.GetSpec().GetAnnotations(), CaConfig: config}
		root, err := issuer.NextRoot(s.t.Context(), old, next.GetSpec(), s.identity)
		if err != nil {
			return err
		}
		next.RootCa = root
		err = s.store.Update(s.t.Context(), func(tx *store.Tx) error { return tx.Update(next) })
		if !errors.Is(err, store.ErrSequenceConflict) {
			return err
		}
	}
}

// await blocks until f returns true for the store.
func (s *swarm) await(what string, f func(v *store.View) bool) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), limit)
	defer cancel()
	view, watch := s.store.Watch()
	defer watch.Close()
	for !f(view) {
		if _, err := watch.Next(ctx); err != nil {
			s.t.Fatalf("waited for %s: %v", what, err)
		}
		view = s.store.View()
	}
}

// serve makes the issuer available over the network.
func (s *swarm) serve() (addr string) {
	s.t.Helper()
	server := rpc.NewServer(rpc.ServerConfig{Identity: s.identity})
	swarmv1.RegisterCAServer(server, s.issuer)
	swarmv1.RegisterNodeCAServer(server, s.issuer)
	listener := must(net.Listen("tcp", "127.0.0.1:0"))(s.t)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = server.Serve(listener)
	}()
	s.t.Cleanup(func() {
		server.Stop()
		<-done
	})
	return listener.Addr().String()
}

// node is a node of the swarm, without a real machine.
type node struct {
	s        *swarm
	identity *ca.Identity
}

// join creates a node with the same calls as a real one.
func (s *swarm) join(token string) (*node, error) {
	csr, key, err := ca.NewRequest()
	if err != nil {
		return nil, err
	}
	ctx := rpc.WithCaller(s.t.Context(), rpc.Caller{Anonymous: true})
	chain, err := s.ask(ctx, csr, token)
	if err != nil {
		return nil, err
	}
	identity, err := ca.NewIdentity(chain, key, s.cluster().GetRootCa().GetCaCert())
	if err != nil {
		return nil, err
	}
	return &node{s, identity}, nil
}

func (s *swarm) ask(ctx context.Context, csr []byte, token string) ([]byte, error) {
	issued, err := s.issuer.IssueNodeCertificate(ctx, &swarmv1.IssueNodeCertificateRequest{Csr: csr, Token: token})
	if err != nil {
		return nil, err
	}
	answer, err := s.issuer.NodeCertificateStatus(ctx, &swarmv1.NodeCertificateStatusRequest{NodeId: issued.GetNodeId()})
	if err != nil {
		return nil, err
	}
	return answer.GetCertificate().GetCertificate(), nil
}

func (n *node) id() string { return n.identity.Subject().NodeID }

// renew renews the certificate, as a node does when its status is ROTATE.
func (n *node) renew() error {
	csr, key, err := ca.NewRequest()
	if err != nil {
		return err
	}
	me := n.identity.Subject()
	ctx := rpc.WithCaller(n.s.t.Context(), rpc.Caller{NodeID: me.NodeID, ClusterID: me.ClusterID, Role: me.Role})
	chain, err := n.s.ask(ctx, csr, "")
	if err != nil {
		return err
	}
	return n.identity.Replace(chain, key, n.identity.Roots())
}

// report stores the node's certificate info, as its session does, and updates its trusted roots.
func (n *node) report(state swarmv1.NodeStatus_State) error {
	return n.s.store.Update(n.s.t.Context(), func(tx *store.Tx) error {
		_ = n.identity.ReplaceRoots(tx.Clusters.Get(n.s.me.ClusterID).GetRootCa().GetCaCert())
		stored := store.Copy(tx.Nodes.Get(n.id()))
		stored.Description = &swarmv1.NodeDescription{TlsInfo: n.identity.TLSInfo()}
		stored.Status = &swarmv1.NodeStatus{State: state}
		return tx.Update(stored)
	})
}

func dial(t testing.TB, addr string, identity *ca.Identity) *grpc.ClientConn {
	t.Helper()
	conn := must(rpc.Dial(addr, identity.ClientTLS(ca.ManagerName), grpc.WithDefaultCallOptions(grpc.WaitForReady(true))))(t)
	t.Cleanup(func() { conn.Close() })
	return conn
}

func newIssuer(s *swarm) *issuer.Issuer {
	return issuer.New(issuer.Config{Store: s.store, Identity: s.identity, Logger: slog.New(slog.DiscardHandler)})
}
