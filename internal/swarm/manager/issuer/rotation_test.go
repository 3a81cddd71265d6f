package issuer_test

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

// live makes nodes renew their certificates on request, until the test ends.
func (s *swarm) live(nodes []*node) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(s.t.Context()))
	done := make(chan struct{})
	byID := map[string]*node{}
	for _, n := range nodes {
		byID[n.id()] = n
		if err := n.report(swarmv1.NodeStatus_READY); err != nil {
			s.t.Fatal(err)
		}
	}
	view, watch := s.store.Watch(store.KindNode)
	act := func(stored *swarmv1.Node) {
		n := byID[stored.GetId()]
		if n == nil || stored.GetCertificate().GetStatus().GetState() != swarmv1.IssuanceStatus_ROTATE {
			return
		}
		if err := n.renew(); err != nil && ctx.Err() == nil {
			s.t.Errorf("renew: %v", err)
		}
		if err := n.report(swarmv1.NodeStatus_READY); err != nil && ctx.Err() == nil {
			s.t.Errorf("report: %v", err)
		}
	}
	go func() {
		defer close(done)
		for stored := range view.Nodes.All() {
			act(stored)
		}
		for {
			commit, err := watch.Next(ctx)
			if err != nil {
				return
			}
			for _, event := range commit.Events {
				if stored, ok := event.Object.(*swarmv1.Node); ok {
					act(stored)
				}
			}
		}
	}()
	s.t.Cleanup(func() {
		cancel()
		<-done
	})
}

func (s *swarm) awaitRotation() {
	s.t.Helper()
	s.await("the end of the rotation", func(v *store.View) bool {
		return v.Clusters.Get(s.me.ClusterID).GetRootCa().GetRootRotation() == nil
	})
}

func (s *swarm) firstNode() *node { return &node{s, s.identity} }

func TestRotation_renewsAllNodes(t *testing.T) {
	rotate(newSwarm(t), 100)
}

func rotate(s *swarm, n int) {
	s.t.Helper()
	before := s.cluster().GetRootCa()
	nodes := append(joinMany(s, before.GetJoinTokens().GetWorker(), n), s.firstNode())
	s.run()
	s.live(nodes)
	if err := s.updateSpec(&swarmv1.CAConfig{ForceRotate: 1}); err != nil {
		s.t.Fatal(err)
	}
	if s.cluster().GetRootCa().GetRootRotation() == nil {
		s.t.Fatal("the update didn't start a rotation")
	}
	s.awaitRotation()
	after := s.cluster().GetRootCa()
	if bytes.Equal(after.GetCaCert(), before.GetCaCert()) || after.GetCaCertHash() != ca.Digest(after.GetCaCert()) || after.GetLastForcedRotation() != 1 {
		s.t.Errorf("the root is unchanged after the rotation")
	}
	if after.GetJoinTokens().GetWorker() == before.GetJoinTokens().GetWorker() {
		s.t.Error("the worker's join token is unchanged after the rotation")
	}
	for _, n := range nodes {
		if _, err := ca.Verify(n.identity.Chain(), after.GetCaCert()); err != nil {
			s.t.Fatalf("a node's certificate is not signed by the new root: %v", err)
		}
	}
	if _, err := s.join(after.GetJoinTokens().GetWorker()); err != nil {
		s.t.Errorf("join with the new token: %v", err)
	}
}

// The root changes again while nodes are renewing for the previous change.
func TestRotation_canBeRedirectedAtAnyTime(t *testing.T) {
	s := newSwarm(t)
	nodes := append(joinMany(s, s.cluster().GetRootCa().GetJoinTokens().GetWorker(), 10), s.firstNode())
	s.run()
	s.live(nodes)
	for force := range uint64(5) {
		if err := s.updateSpec(&swarmv1.CAConfig{ForceRotate: force + 1}); err != nil {
			t.Fatal(err)
		}
		s.await("nodes that renew", func(v *store.View) bool {
			for n := range v.Nodes.All() {
				if n.GetCertificate().GetStatus().GetState() == swarmv1.IssuanceStatus_ROTATE {
					return true
				}
			}
			return v.Clusters.Get(s.me.ClusterID).GetRootCa().GetRootRotation() == nil
		})
	}
	s.awaitRotation()
}

func BenchmarkRotation_ofTwoThousandNodes(b *testing.B) {
	for b.Loop() {
		rotate(newSwarm(b), 2000)
	}
}

// A node that was down during the whole rotation reconnects over the network with its old
// certificate and renews, even if the leader has changed since.
func TestRotation_nodesThatWereDownCanReconnect(t *testing.T) {
	s := newSwarm(t)
	token := s.cluster().GetRootCa().GetJoinTokens().GetWorker()
	late := must(s.join(token))(t)
	if err := late.report(swarmv1.NodeStatus_DOWN); err != nil {
		t.Fatal(err)
	}
	stop := s.run()
	s.live([]*node{s.firstNode()})
	if err := s.updateSpec(&swarmv1.CAConfig{ForceRotate: 1}); err != nil {
		t.Fatal(err)
	}
	s.awaitRotation()
	if err := s.firstNode().report(swarmv1.NodeStatus_READY); err != nil {
		t.Fatal(err)
	}
	stop()

	// The next leader has only the store.
	next := *s
	next.issuer = newIssuer(s)
	next.run()
	addr := next.serve()
	conn := dial(t, addr, late.identity)
	client := swarmv1.NewNodeCAClient(conn)
	renewed := func() bool {
		csr, key, err := ca.NewRequest()
		if err != nil {
			t.Fatal(err)
		}
		issued := must(client.IssueNodeCertificate(t.Context(), &swarmv1.IssueNodeCertificateRequest{Csr: csr}))(t)
		answer := must(client.NodeCertificateStatus(t.Context(), &swarmv1.NodeCertificateStatusRequest{NodeId: issued.GetNodeId()}))(t)
		return late.identity.Replace(answer.GetCertificate().GetCertificate(), key, late.identity.Roots()) == nil
	}
	if !renewed() {
		t.Fatal("the node doesn't trust the root of its new certificate")
	}
	if err := late.identity.ReplaceRoots(s.cluster().GetRootCa().GetCaCert()); err != nil {
		t.Errorf("the node can't install the new root: %v", err)
	}
}

// Nodes that are gone for good often remain in the list of nodes.
func TestRotation_nodesCanReconnectAlthoughOthersMissedMoreRotations(t *testing.T) {
	s := newSwarm(t)
	s.run()
	s.live([]*node{s.firstNode()})
	down := func() *node {
		n := must(s.join(s.cluster().GetRootCa().GetJoinTokens().GetWorker()))(t)
		if err := n.report(swarmv1.NodeStatus_DOWN); err != nil {
			t.Fatal(err)
		}
		return n
	}
	change := func(force uint64) {
		if err := s.updateSpec(&swarmv1.CAConfig{ForceRotate: force}); err != nil {
			t.Fatal(err)
		}
		s.awaitRotation()
	}
	for range 10 { // so that some of them come first in the store
		down()
	}
	change(1)
	late := down()
	change(2)
	if err := late.renew(); err != nil {
		t.Errorf("the node doesn't trust the root of its new certificate: %v", err)
	}
}

func TestRotation_endsAlthoughAWorkerNeverRenews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSwarm(t)
		stalling := must(s.join(s.cluster().GetRootCa().GetJoinTokens().GetWorker()))(t)
		if err := stalling.report(swarmv1.NodeStatus_READY); err != nil {
			t.Fatal(err)
		}
		s.run()
		s.live([]*node{s.firstNode()})
		if err := s.updateSpec(&swarmv1.CAConfig{ForceRotate: 1}); err != nil {
			t.Fatal(err)
		}
		s.awaitRotation()
	})
}

func TestRotation_replacesTheJoinTokensAtItsBeginning(t *testing.T) {
	s := newSwarm(t)
	before := s.cluster().GetRootCa().GetJoinTokens()
	if err := s.updateSpec(&swarmv1.CAConfig{ForceRotate: 1}); err != nil {
		t.Fatal(err)
	}
	for _, token := range []string{before.GetWorker(), before.GetManager()} {
		if _, err := s.join(token); err == nil {
			t.Error("a token from before the rotation has got a certificate of the new root")
		}
	}
	must(s.join(s.cluster().GetRootCa().GetJoinTokens().GetWorker()))(t)
}
