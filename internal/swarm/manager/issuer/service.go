package issuer

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"math/big"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// maxPoll is how long NodeCertificateStatus blocks before the node has to call it again, so
// that calls of disconnected nodes end.
const maxPoll = time.Minute

var errNoCluster = status.Error(codes.Aborted, "this manager has not received the swarm's state yet: try again")

// GetRootCACertificate returns the trusted root certificates. It needs no authentication.
func (i *Issuer) GetRootCACertificate(context.Context, *swarmv1.GetRootCACertificateRequest) (*swarmv1.GetRootCACertificateResponse, error) {
	cluster := i.cluster()
	if cluster == nil {
		return nil, errNoCluster
	}
	return &swarmv1.GetRootCACertificateResponse{Certificate: cluster.GetRootCa().GetCaCert()}, nil
}

// GetUnlockKey returns the key that managers encrypt their keys with, or none if autolock is off.
func (i *Issuer) GetUnlockKey(context.Context, *swarmv1.GetUnlockKeyRequest) (*swarmv1.GetUnlockKeyResponse, error) {
	cluster := i.cluster()
	if cluster == nil {
		return nil, errNoCluster
	}
	answer := &swarmv1.GetUnlockKeyResponse{Version: &swarmv1.Version{Index: cluster.GetMeta().GetVersion().GetIndex()}}
	if cluster.GetSpec().GetEncryptionConfig().GetAutoLockManagers() {
		for _, key := range cluster.GetUnlockKeys() {
			if key.GetSubsystem() == managerKeys {
				answer.UnlockKey = key.GetKey()
			}
		}
	}
	return answer, nil
}

// errConcurrentChange is returned if the conditions of a certificate have changed between signing and
// storing it: the root, the join tokens or the node's role.
var errConcurrentChange = errors.New("the swarm changed while a certificate was signed")

// IssueNodeCertificate renews the certificate of an authenticated node, and creates a node for a
// caller with a valid join token.
func (i *Issuer) IssueNodeCertificate(ctx context.Context, r *swarmv1.IssueNodeCertificateRequest) (*swarmv1.IssueNodeCertificateResponse, error) {
	for {
		answer, err := i.issue(ctx, r)
		if !errors.Is(err, errConcurrentChange) {
			return answer, err
		}
	}
}

func (i *Issuer) issue(ctx context.Context, r *swarmv1.IssueNodeCertificateRequest) (*swarmv1.IssueNodeCertificateResponse, error) {
	if len(r.GetCsr()) == 0 {
		return nil, status.Error(codes.InvalidArgument, "a certificate request is needed")
	}
	if _, err := ca.ParseRequest(r.GetCsr()); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	cluster := i.cluster()
	if cluster == nil {
		return nil, errNoCluster
	}
	signer, err := i.authorityOf(cluster)
	if err != nil {
		return nil, status.Error(codes.Aborted, err.Error())
	}
	caller := rpc.CallerFrom(ctx)
	if !caller.Anonymous {
		if _, blocked := cluster.GetBlacklistedCertificates()[caller.NodeID]; blocked {
			return nil, status.Errorf(codes.PermissionDenied, "node %s was removed from the swarm: let it leave, then join again", caller.NodeID)
		}
		return i.renew(ctx, signer, caller, r.GetCsr())
	}
	role, ok := roleOf(cluster.GetRootCa().GetJoinTokens(), r.GetToken())
	if !ok {
		return nil, status.Error(codes.InvalidArgument, "A valid join token is necessary to join this cluster")
	}
	return i.admit(ctx, cluster, signer, role, r)
}

// roleOf compares tokens in constant time, so that the time reveals nothing about the valid ones.
func roleOf(tokens *swarmv1.JoinTokens, token string) (swarmv1.NodeRole, bool) {
	manager := subtle.ConstantTimeCompare([]byte(tokens.GetManager()), []byte(token)) == 1
	worker := subtle.ConstantTimeCompare([]byte(tokens.GetWorker()), []byte(token)) == 1
	if manager {
		return swarmv1.NodeRole_MANAGER, token != ""
	}
	return swarmv1.NodeRole_WORKER, worker && token != ""
}

// admit creates a new node. The ID depends on the request, so a node that retries after a lost
// response gets the same one.
func (i *Issuer) admit(ctx context.Context, cluster *swarmv1.Cluster, signer *authority, role swarmv1.NodeRole, r *swarmv1.IssueNodeCertificateRequest) (*swarmv1.IssueNodeCertificateResponse, error) {
	id := nodeID(r.GetCsr(), role)
	answer := &swarmv1.IssueNodeCertificateResponse{NodeId: id, NodeMembership: swarmv1.NodeSpec_ACCEPTED}
	if _, blocked := cluster.GetBlacklistedCertificates()[id]; blocked {
		return nil, status.Error(codes.PermissionDenied, "the node of this certificate request was removed from the swarm: join with a new request")
	}
	if i.store.View().Nodes.Get(id) != nil {
		return answer, nil
	}
	certificate, err := i.certify(ctx, signer, swarmv1.IssuanceStatus_PENDING, r.GetCsr(), ca.Subject{NodeID: id, ClusterID: cluster.GetId(), Role: role})
	if err != nil {
		return nil, err
	}
	certificate.RequestedWith = requestedWithToken
	node := &swarmv1.Node{
		Id: id, Role: role, Certificate: certificate, VXLANUDPPort: cluster.GetVXLANUDPPort(),
		Spec: &swarmv1.NodeSpec{DesiredRole: role, Membership: swarmv1.NodeSpec_ACCEPTED, Availability: r.GetAvailability()},
	}
	err = i.store.Update(ctx, func(tx *store.Tx) error {
		if !i.isCurrent(tx, signer) {
			return errConcurrentChange
		}
		return tx.Create(node)
	})
	if err != nil && !errors.Is(err, store.ErrExist) {
		return nil, statusOf(err)
	}
	return answer, nil
}

// nodeID returns an ID that looks like a random one, derived from the request.
func nodeID(csr []byte, role swarmv1.NodeRole) string {
	sum := sha256.Sum256(append([]byte{byte(role)}, csr...))
	sum[0] |= 0x80
	return new(big.Int).SetBytes(sum[:]).Text(36)[1 : randomid.Len+1]
}

var errNotOnRecord = status.Error(codes.Unauthenticated, "the swarm's root certificate is being rotated, and "+
	"the managers have no record of this node's certificate: let the node leave, then join again")

// renew issues a certificate for the node's current role.
func (i *Issuer) renew(
	ctx context.Context, signer *authority, caller rpc.Caller, csr []byte,
) (*swarmv1.IssueNodeCertificateResponse, error) {
	id, rotation := caller.NodeID, signer.rootCA.GetRootRotation()
	node := i.store.View().Nodes.Get(id)
	if node == nil {
		return nil, status.Errorf(codes.NotFound, "node %s is not part of the swarm any more", id)
	}
	certificate, err := i.certify(ctx, signer, swarmv1.IssuanceStatus_RENEW, csr, i.subjectOf(node))
	if err != nil {
		return nil, err
	}
	err = i.store.Update(ctx, func(tx *store.Tx) error {
		stored := tx.Nodes.Get(id)
		switch {
		case stored == nil:
			return store.ErrNotExist
		case stored.GetRole() != node.GetRole() || !i.isCurrent(tx, signer):
			return errConcurrentChange
		case rotation != nil && caller.Certificate != "" && !mayRenewWith(stored, caller.Certificate, rotation):
			return errNotOnRecord // a follower that has forwarded the call may not know of the rotation yet
		}
		previous := ca.FingerprintOf(stored.GetCertificate().GetCertificate())
		certificate.RequestedWith = string(cmp.Or(caller.Certificate, previous, requestedWithToken))
		if len(certificate.Certificate) == 0 {
			// Until the new certificate is signed, the node is identified by its old one.
			certificate.Certificate = stored.GetCertificate().GetCertificate()
		}
		next := store.Copy(stored)
		next.Certificate = certificate
		return tx.Update(next)
	})
	if err != nil {
		return nil, statusOf(err)
	}
	return &swarmv1.IssueNodeCertificateResponse{NodeId: id, NodeMembership: node.GetSpec().GetMembership()}, nil
}

// isCurrent reports whether an authority is still current.
func (i *Issuer) isCurrent(tx *store.Tx, signer *authority) bool {
	return tx.Clusters.Get(i.identity.Subject().ClusterID).GetRootCa() == signer.rootCA
}

func (i *Issuer) subjectOf(node *swarmv1.Node) ca.Subject {
	return ca.Subject{NodeID: node.GetId(), ClusterID: i.identity.Subject().ClusterID, Role: node.GetRole()}
}

// certify signs at once if this manager has the key. Otherwise it returns an unsigned certificate
// in the given state, which Run signs on the leader.
func (i *Issuer) certify(ctx context.Context, signer *authority, waiting swarmv1.IssuanceStatus_State, csr []byte, s ca.Subject) (*swarmv1.Certificate, error) {
	c := &swarmv1.Certificate{Role: s.Role, Csr: csr, Cn: s.NodeID, Status: &swarmv1.IssuanceStatus{State: waiting}}
	if !signer.isLocal() {
		return c, nil
	}
	chain, err := i.sign(ctx, signer, csr, s)
	if err != nil {
		return nil, status.Error(codes.Aborted, err.Error())
	}
	c.Certificate = chain
	c.Status = &swarmv1.IssuanceStatus{State: swarmv1.IssuanceStatus_ISSUED}
	return c, nil
}

// NodeCertificateStatus blocks until a node's certificate is signed or has failed.
func (i *Issuer) NodeCertificateStatus(ctx context.Context, r *swarmv1.NodeCertificateStatusRequest) (*swarmv1.NodeCertificateStatusResponse, error) {
	if r.GetNodeId() == "" {
		return nil, status.Error(codes.InvalidArgument, "the ID of a node is needed")
	}
	ctx, cancel := context.WithTimeout(ctx, maxPoll)
	defer cancel()
	// Usually it is signed already, and no watch is needed.
	node := i.store.View().Nodes.Get(r.GetNodeId())
	for {
		if answer, err := certificateOf(node, r.GetNodeId()); answer != nil || err != nil {
			return answer, err
		}
		view, watch := i.store.Watch(store.KindNode)
		node = view.Nodes.Get(r.GetNodeId())
		if pendingSignature(node) {
			if err := i.untilChanged(ctx, watch, r.GetNodeId()); err != nil {
				return nil, status.FromContextError(err).Err()
			}
			node = i.store.View().Nodes.Get(r.GetNodeId())
		} else {
			watch.Close()
		}
	}
}

func pendingSignature(node *swarmv1.Node) bool {
	switch node.GetCertificate().GetStatus().GetState() {
	case swarmv1.IssuanceStatus_ISSUED, swarmv1.IssuanceStatus_FAILED, swarmv1.IssuanceStatus_ROTATE:
		return false
	}
	return node != nil
}

// certificateOf returns nil if the certificate is not ready.
func certificateOf(node *swarmv1.Node, id string) (*swarmv1.NodeCertificateStatusResponse, error) {
	if node == nil {
		return nil, status.Errorf(codes.NotFound, "node %s is not part of the swarm", id)
	}
	if pendingSignature(node) {
		return nil, nil
	}
	c := node.GetCertificate()
	return &swarmv1.NodeCertificateStatusResponse{Status: c.GetStatus(), Certificate: c}, nil
}

// untilChanged returns nil when the node has changed, or events may have been missed.
func (i *Issuer) untilChanged(ctx context.Context, watch *store.Watch, id string) error {
	defer watch.Close()
	for {
		commit, err := watch.Next(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return nil
		}
		for _, event := range commit.Events {
			if _, ok := event.Object.(*swarmv1.Node); ok && event.Object.GetId() == id {
				return nil
			}
		}
	}
}

// statusOf converts errors of the store to the codes that nodes expect, to retry or not.
func statusOf(err error) error {
	switch {
	case errors.Is(err, errConcurrentChange), errors.Is(err, errNotOnRecord):
		return err
	case errors.Is(err, store.ErrNotExist):
		return status.Error(codes.NotFound, "the node is not part of the swarm any more")
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return status.FromContextError(err).Err()
	}
	return status.Error(codes.Unavailable, err.Error())
}

// sameRequest reports whether both are in the same state and for the same request.
func sameRequest(a, b *swarmv1.Certificate) bool {
	return bytes.Equal(a.GetCsr(), b.GetCsr()) && a.GetStatus().GetState() == b.GetStatus().GetState()
}
