package issuer_test

import (
	"bytes"
	"context"
	"sync"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/ca/enroll"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

func TestJoin_tokenDeterminesTheRole(t *testing.T) {
	s := newSwarm(t)
	addr := s.serve()
	tokens := s.cluster().GetRootCa().GetJoinTokens()
	for token, role := range map[string]swarmv1.NodeRole{tokens.GetWorker(): swarmv1.NodeRole_WORKER, tokens.GetManager(): swarmv1.NodeRole_MANAGER} {
		joined := must(enroll.Join(t.Context(), []string{addr}, token, swarmv1.NodeSpec_DRAIN))(t)
		identity := must(ca.NewIdentity(joined.Chain, joined.Key, joined.Roots))(t)
		if want := (ca.Subject{NodeID: joined.NodeID, ClusterID: s.me.ClusterID, Role: role}); identity.Subject() != want {
			t.Errorf("got %+v, want %+v", identity.Subject(), want)
		}
		node := s.store.View().Nodes.Get(joined.NodeID)
		if node.GetRole() != role || node.GetSpec().GetDesiredRole() != role || node.GetSpec().GetMembership() != swarmv1.NodeSpec_ACCEPTED || node.GetSpec().GetAvailability() != swarmv1.NodeSpec_DRAIN {
			t.Errorf("stored %v", node)
		}
	}
}

func TestJoin_withAWrongTokenReturnsDockersError(t *testing.T) {
	s := newSwarm(t)
	addr := s.serve()
	_, err := enroll.Join(t.Context(), []string{addr}, ca.NewToken(s.root.Bundle()), 0)
	if want := "rpc error: code = InvalidArgument desc = A valid join token is necessary to join this cluster"; err == nil || err.Error() != want {
		t.Errorf("got %v", err)
	}
	if _, err := enroll.Join(t.Context(), []string{addr}, ca.NewToken([]byte("another root")), 0); err == nil {
		t.Error("a node joined with the token of another swarm")
	}
	if n := s.store.View().Nodes.Len(); n != 1 {
		t.Errorf("the swarm has %d nodes, want 1", n)
	}
}

func TestJoin_isIdempotent(t *testing.T) {
	s := newSwarm(t)
	csr, _, err := ca.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	token := s.cluster().GetRootCa().GetJoinTokens().GetWorker()
	var first string
	for range 3 {
		answer := must(s.issuer.IssueNodeCertificate(t.Context(), &swarmv1.IssueNodeCertificateRequest{Csr: csr, Token: token}))(t)
		if first == "" {
			first = answer.GetNodeId()
		}
		if answer.GetNodeId() != first {
			t.Errorf("got node %s, want %s again", answer.GetNodeId(), first)
		}
	}
	if n := s.store.View().Nodes.Len(); n != 2 {
		t.Errorf("the swarm has %d nodes, want 2", n)
	}
}

func TestIssueNodeCertificate_refuses(t *testing.T) {
	s := newSwarm(t)
	worker := must(s.join(s.cluster().GetRootCa().GetJoinTokens().GetWorker()))(t)
	csr, _, _ := ca.NewRequest()
	ask := func(caller rpc.Caller, csr []byte) codes.Code {
		_, err := s.issuer.IssueNodeCertificate(rpc.WithCaller(t.Context(), caller), &swarmv1.IssueNodeCertificateRequest{Csr: csr})
		return status.Code(err)
	}
	if code := ask(rpc.Caller{Anonymous: true}, nil); code != codes.InvalidArgument {
		t.Errorf("without a request: got %s", code)
	}
	if code := ask(rpc.Caller{Anonymous: true}, csr); code != codes.InvalidArgument {
		t.Errorf("without a token: got %s", code)
	}
	if code := ask(rpc.Caller{NodeID: "gone"}, csr); code != codes.NotFound {
		t.Errorf("a removed node: got %s, want NotFound", code)
	}
	s.changeCluster(func(c *swarmv1.Cluster) {
		c.BlacklistedCertificates = map[string]*swarmv1.BlacklistedCertificate{worker.id(): {}}
	})
	if code := ask(rpc.Caller{NodeID: worker.id()}, csr); code != codes.PermissionDenied {
		t.Errorf("a blocked node: got %s, want PermissionDenied", code)
	}
}

func TestRenew_usesTheNodesCurrentRole(t *testing.T) {
	s := newSwarm(t)
	worker := must(s.join(s.cluster().GetRootCa().GetJoinTokens().GetWorker()))(t)
	s.update(func(tx *store.Tx) error {
		next := store.Copy(tx.Nodes.Get(worker.id()))
		next.Role = swarmv1.NodeRole_MANAGER
		return tx.Update(next)
	})
	if err := worker.renew(); err != nil {
		t.Fatal(err)
	}
	if role := worker.identity.Subject().Role; role != swarmv1.NodeRole_MANAGER {
		t.Errorf("the renewed certificate has the role %s, want MANAGER", role)
	}
}

func TestGetUnlockKey_isEmptyWithoutAutolock(t *testing.T) {
	s := newSwarm(t)
	if answer := must(s.issuer.GetUnlockKey(t.Context(), nil))(t); len(answer.GetUnlockKey()) != 0 || answer.GetVersion().GetIndex() == 0 {
		t.Errorf("got %v", answer)
	}
	key := ca.NewUnlockKey()
	s.changeCluster(func(c *swarmv1.Cluster) {
		c.Spec = &swarmv1.ClusterSpec{EncryptionConfig: &swarmv1.EncryptionConfig{AutoLockManagers: true}}
		c.UnlockKeys = []*swarmv1.EncryptionKey{{Subsystem: "swarm-manager", Key: key}}
	})
	if answer := must(s.issuer.GetUnlockKey(t.Context(), nil))(t); !bytes.Equal(answer.GetUnlockKey(), key) {
		t.Errorf("got %v", answer)
	}
}

func TestNodeCertificateStatus_waitsForTheSignature(t *testing.T) {
	s := newSwarm(t)
	s.update(func(tx *store.Tx) error {
		return tx.Create(&swarmv1.Node{Id: "late", Certificate: &swarmv1.Certificate{Status: &swarmv1.IssuanceStatus{State: swarmv1.IssuanceStatus_PENDING}}})
	})
	answers := make(chan *swarmv1.NodeCertificateStatusResponse, 1)
	go func() {
		answer, err := s.issuer.NodeCertificateStatus(t.Context(), &swarmv1.NodeCertificateStatusRequest{NodeId: "late"})
		if err != nil {
			t.Error(err)
		}
		answers <- answer
	}()
	s.update(func(tx *store.Tx) error {
		return tx.Update(&swarmv1.Node{Id: "late", Meta: tx.Nodes.Get("late").GetMeta(), Certificate: &swarmv1.Certificate{
			Certificate: []byte("signed"), Status: &swarmv1.IssuanceStatus{State: swarmv1.IssuanceStatus_ISSUED}}})
	})
	if answer := <-answers; string(answer.GetCertificate().GetCertificate()) != "signed" {
		t.Errorf("got %v", answer)
	}
	if _, err := s.issuer.NodeCertificateStatus(t.Context(), &swarmv1.NodeCertificateStatusRequest{NodeId: "nobody"}); status.Code(err) != codes.NotFound {
		t.Errorf("certificate status of an unknown node: got error %v, want NotFound", err)
	}
}

// Left by a previous leader, or restored from a backup.
func TestRun_signsPendingCertificates(t *testing.T) {
	s := newSwarm(t)
	csr, _, _ := ca.NewRequest()
	for id, membership := range map[string]swarmv1.NodeSpec_Membership{"accepted": swarmv1.NodeSpec_ACCEPTED, "waiting": swarmv1.NodeSpec_PENDING} {
		s.update(func(tx *store.Tx) error {
			return tx.Create(&swarmv1.Node{Id: id, Spec: &swarmv1.NodeSpec{Membership: membership}, Certificate: &swarmv1.Certificate{
				Csr: csr, Cn: id, Status: &swarmv1.IssuanceStatus{State: swarmv1.IssuanceStatus_PENDING}}})
		})
	}
	s.run()
	s.await("the certificate", func(v *store.View) bool {
		return v.Nodes.Get("accepted").GetCertificate().GetStatus().GetState() == swarmv1.IssuanceStatus_ISSUED
	})
	if _, err := ca.Verify(s.store.View().Nodes.Get("accepted").GetCertificate().GetCertificate(), s.root.Bundle()); err != nil {
		t.Error(err)
	}
	if state := s.store.View().Nodes.Get("waiting").GetCertificate().GetStatus().GetState(); state != swarmv1.IssuanceStatus_PENDING {
		t.Errorf("the certificate of a pending node is %s, want PENDING", state)
	}
}

func TestRun_storesTheFirstManagersCertificate(t *testing.T) {
	s := newSwarm(t)
	s.run()
	s.await("the certificate", func(v *store.View) bool {
		return bytes.Equal(v.Nodes.Get(s.me.NodeID).GetCertificate().GetCertificate(), s.identity.Chain())
	})
}

func TestJoin_ofManyAtOnce(t *testing.T) {
	s := newSwarm(t)
	token := s.cluster().GetRootCa().GetJoinTokens().GetWorker()
	joinMany(s, token, 300)
	if n := s.store.View().Nodes.Len(); n != 301 {
		t.Errorf("the swarm has %d nodes, want 301", n)
	}
}

func joinMany(s *swarm, token string, n int) []*node {
	s.t.Helper()
	nodes := make([]*node, n)
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range nodes {
		wg.Go(func() { nodes[i], errs[i] = s.join(token) })
	}
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			s.t.Fatal(err)
		}
	}
	return nodes
}

// Over the network, with everything that a joining node does. Clients run on the same machine, so
// their number is limited.
func BenchmarkJoin_twoThousandNodes(b *testing.B) {
	for b.Loop() {
		s := newSwarm(b)
		addr := s.serve()
		token := s.cluster().GetRootCa().GetJoinTokens().GetWorker()
		var wg sync.WaitGroup
		free := make(chan struct{}, 200)
		for range 2000 {
			free <- struct{}{}
			wg.Go(func() {
				defer func() { <-free }()
				if _, err := enroll.Join(context.Background(), []string{addr}, token, 0); err != nil {
					b.Error(err)
				}
			})
		}
		wg.Wait()
	}
}
