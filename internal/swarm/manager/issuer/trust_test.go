package issuer_test

import (
	"crypto/tls"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/ca/catest"
)

func (s *swarm) accepts(identity *ca.Identity) bool {
	chain := must(ca.ParseCertificates(identity.Chain()))(s.t)
	return s.issuer.Accepts(ca.PeerOf(tls.ConnectionState{PeerCertificates: chain}))
}

// forge returns a certificate of the first root for the node.
func (n *node) forge() *ca.Identity {
	me := n.identity.Subject()
	return catest.Identity(n.s.t, n.s.root, me.NodeID, me.ClusterID, me.Role)
}

// asOlderRelease removes the field that older releases do not write from the node's record.
func (n *node) asOlderRelease() {
	n.s.update(func(tx *store.Tx) error {
		stored := store.Copy(tx.Nodes.Get(n.id()))
		stored.Certificate = swarmv1.Shallow(stored.GetCertificate())
		stored.Certificate.RequestedWith = ""
		return tx.Update(stored)
	})
}

func TestAccepts_duringARotation(t *testing.T) {
	s := newSwarm(t)
	join := func() *node { return must(s.join(s.cluster().GetRootCa().GetJoinTokens().GetWorker()))(t) }
	upgraded, renewing := join(), join()
	upgraded.asOlderRelease()
	if err := s.updateSpec(&swarmv1.CAConfig{ForceRotate: 1}); err != nil {
		t.Fatal(err)
	}
	if !s.accepts(upgraded.identity) || s.accepts(upgraded.forge()) {
		t.Error("a record of an older release does not tell the node's certificate from a forged one")
	}
	if s.accepts(join().forge()) {
		t.Error("a forged certificate is accepted for a node that has joined during the rotation")
	}
	if !s.accepts(s.identity) {
		t.Error("the first manager, whose certificate is not on record, is refused")
	}

	old := renewing.forge() // stands for the certificate that it had
	if err := renewing.renew(); err != nil {
		t.Fatal(err)
	}
	if s.accepts(old) {
		t.Error("a forged certificate is accepted for a node that has renewed")
	}
	renewing.asOlderRelease()
	if !s.accepts(old) {
		t.Error("a node cannot fetch the certificate that a leader of an older release has signed")
	}
}

// A worker loses power after the managers have signed its new certificate, and returns after the rotation.
func TestAccepts_theCertificateOfANodeThatMissedItsSuccessor(t *testing.T) {
	s := newSwarm(t)
	late := must(s.join(s.cluster().GetRootCa().GetJoinTokens().GetWorker()))(t)
	old := ca.PeerOf(tls.ConnectionState{PeerCertificates: must(ca.ParseCertificates(late.identity.Chain()))(t)})
	if err := late.report(swarmv1.NodeStatus_DOWN); err != nil {
		t.Fatal(err)
	}
	if err := s.updateSpec(&swarmv1.CAConfig{ForceRotate: 1}); err != nil {
		t.Fatal(err)
	}
	if err := late.renew(); err != nil {
		t.Fatal(err)
	}
	s.live([]*node{s.firstNode()})
	s.run()
	s.awaitRotation()
	if !s.issuer.Accepts(old) {
		t.Error("the only certificate that the node may have is refused")
	}
	if s.accepts(late.forge()) {
		t.Error("a forged certificate is accepted")
	}
	if err := late.report(swarmv1.NodeStatus_READY); err != nil {
		t.Fatal(err)
	}
	if s.issuer.Accepts(old) {
		t.Error("the old certificate is accepted after the node has reported the new one")
	}
}
