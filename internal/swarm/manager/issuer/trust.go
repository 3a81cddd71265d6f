package issuer

import (
	"crypto/tls"
	"crypto/x509"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

// requestedWithToken is Certificate.RequestedWith of a node that had no certificate on record before.
const requestedWithToken = "token"

// Accepts reports whether the certificate of a connection is good: the newest root has signed it, or
// it is on record for its node. A manager that has no cluster object yet accepts all.
func (i *Issuer) Accepts(peer *ca.Peer) bool {
	view := i.store.View()
	root := view.Clusters.Get(i.identity.Subject().ClusterID).GetRootCa()
	if root == nil {
		return true
	}
	node := view.Nodes.Get(peer.NodeID)
	if next := root.GetRootRotation(); next != nil {
		return mayRenewWith(node, peer.Fingerprint, next) || peer.SignedBy(next.GetCaCert())
	}
	return i.isHeldBy(node, peer) || peer.SignedBy(root.GetCaCert())
}

// isTrusted decides about a certificate of an earlier root in a handshake.
func (i *Issuer) isTrusted(leaf *x509.Certificate) bool {
	peer := ca.PeerOf(tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}})
	return peer != nil && i.isHeldBy(i.store.View().Nodes.Get(peer.NodeID), peer)
}

// isHeldBy reports whether peer has the last certificate that node got, and not for a role that the node has
// lost. If the node has reported no certificate of the current signer, it may have missed the last one.
func (i *Issuer) isHeldBy(node *swarmv1.Node, peer *ca.Peer) bool {
	if peer.Role == swarmv1.NodeRole_MANAGER && node.GetRole() != swarmv1.NodeRole_MANAGER {
		return false
	}
	if peer.Is(node.GetCertificate().GetCertificate()) {
		return true
	}
	if !isRecorded(node.GetCertificate(), peer.Fingerprint) {
		return false
	}
	signer, err := i.authorityOf(i.store.View().Clusters.Get(i.identity.Subject().ClusterID))
	return err == nil && !signer.issuer.signed(node)
}

// mayRenewWith reports whether a certificate identifies node during the rotation to next.
func mayRenewWith(node *swarmv1.Node, certificate ca.Fingerprint, next *swarmv1.RootRotation) bool {
	record := node.GetCertificate()
	if len(record.GetCertificate()) == 0 {
		// Docker has no record of the certificate of a swarm's first manager.
		return node != nil && record.GetStatus().GetState() != swarmv1.IssuanceStatus_PENDING
	}
	if isRecorded(record, certificate) {
		return true
	}
	if record.GetRequestedWith() != "" {
		return false
	}
	// If Docker leads the rotation, the node's previous certificate is not on
	// record. The node still needs it to fetch the new one.
	_, err := ca.Verify(record.GetCertificate(), next.GetCaCert())
	return err == nil
}

// isRecorded reports whether certificate is the last one that a node got, or the one with which it
// requested that: the response may have been lost. Both belong to the same machine.
func isRecorded(record *swarmv1.Certificate, certificate ca.Fingerprint) bool {
	return certificate == ca.Fingerprint(record.GetRequestedWith()) ||
		certificate == ca.FingerprintOf(record.GetCertificate())
}

// Knows reports whether peer's certificate was issued before the state that this manager has. Any
// other may stem from a promotion that this manager has missed.
func (i *Issuer) Knows(peer *ca.Peer) bool {
	record := i.store.View().Nodes.Get(peer.NodeID).GetCertificate()
	if isRecorded(record, peer.Fingerprint) {
		return true
	}
	last, err := ca.ParseCertificates(record.GetCertificate())
	return err == nil && peer.Leaf().NotBefore.Before(last[0].NotBefore)
}
