package control

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// RemoveNode removes the node and revokes its certificate in one transaction, so that it can
// neither connect nor join again with it. Package roles does the rest, which takes as long as the
// node has tasks, even if the leader changes.
func (s *Server) RemoveNode(ctx context.Context, req *swarmv1.RemoveNodeRequest) (*swarmv1.RemoveNodeResponse, error) {
	if err := s.waitForDemotion(ctx, req.GetNodeId()); err != nil {
		return nil, err
	}
	managers := s.raft.Managers()
	err := s.update(ctx, func(tx *store.Tx) error {
		node, err := get(tx.Nodes, "node", req.GetNodeId())
		if err != nil {
			return err
		}
		if wantsManager(node) && managers[node.GetId()] != nil {
			return unmet("node %s is a cluster manager and is a member of the raft cluster. "+
				"It must be demoted to worker before removal", node.GetId())
		}
		if node.GetStatus().GetState() == swarmv1.NodeStatus_READY && !req.GetForce() {
			return unmet("node %s is not down and can't be removed", node.GetId())
		}
		for cluster := range tx.Clusters.All() {
			if err := tx.Update(blockCertificate(cluster, node, time.Now())); err != nil {
				return err
			}
		}
		return tx.Delete(node)
	})
	return &swarmv1.RemoveNodeResponse{}, err
}

// waitForDemotion waits until a manager that was just demoted has left the quorum. If its
// certificate were revoked earlier, its vote would be lost, and with two managers the other one
// could not even remove it.
func (s *Server) waitForDemotion(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, s.patience)
	defer cancel()
	view, watch := s.store.Watch(store.KindNode)
	defer watch.Close()
	for {
		node := view.Nodes.Get(id)
		if node.GetRole() != swarmv1.NodeRole_MANAGER || wantsManager(node) || s.raft.Managers()[id] == nil {
			return nil
		}
		_, err := watch.Next(ctx)
		if errors.Is(err, store.ErrLagged) {
			return s.waitForDemotion(ctx, id)
		}
		if err != nil {
			return unmet("node %s was demoted, but has not left the raft cluster yet: "+
				"make sure that more than half of the other managers are online, and try again", id)
		}
		view = s.store.View()
	}
}

const (
	// blockedGrace is how long a certificate stays blocked after it has expired, for managers with
	// wrong clocks.
	blockedGrace = 7 * 24 * time.Hour
	// usualCert is the validity of certificates if the cluster does not set it.
	usualCert = 90 * 24 * time.Hour
	// longestCert is assumed for certificates whose expiry is unknown, such as one that is being
	// renewed.
	longestCert = 10 * 365 * 24 * time.Hour
	// maxBlocked keeps the cluster object small enough to be stored if nodes come and go all day.
	// Beyond it, the certificates that expire first are dropped.
	maxBlocked = 10_000
)

// blockCertificate returns a copy of the cluster that rejects the node's certificate.
func blockCertificate(cluster *swarmv1.Cluster, node *swarmv1.Node, now time.Time) *swarmv1.Cluster {
	blocked := withoutExpired(cluster.GetBlacklistedCertificates(), now)
	if ids := slices.Collect(maps.Keys(blocked)); len(ids) >= maxBlocked {
		end := func(id string) int64 { return blocked[id].GetExpiry().GetSeconds() }
		slices.SortFunc(ids, func(a, b string) int { return cmp.Compare(end(a), end(b)) })
		for _, id := range ids[:len(ids)-maxBlocked+1] {
			delete(blocked, id)
		}
	}
	blocked[node.GetId()] = &swarmv1.BlacklistedCertificate{Expiry: timestamppb.New(certExpiry(node, now))}
	cluster = store.Copy(cluster)
	cluster.BlacklistedCertificates = blocked
	return cluster
}

// withoutExpired returns a copy of blocked without expired certificates.
func withoutExpired(blocked map[string]*swarmv1.BlacklistedCertificate, now time.Time) map[string]*swarmv1.BlacklistedCertificate {
	still := maps.Clone(blocked)
	if still == nil {
		still = make(map[string]*swarmv1.BlacklistedCertificate)
	}
	maps.DeleteFunc(still, func(_ string, b *swarmv1.BlacklistedCertificate) bool {
		return b.GetExpiry() != nil && b.GetExpiry().AsTime().Add(blockedGrace).Before(now)
	})
	return still
}

// certExpiry returns when the last certificate of the node expires. That may not be the newest one:
// earlier certificates may have had a longer validity.
func certExpiry(node *swarmv1.Node, now time.Time) time.Time {
	if block, _ := pem.Decode(node.GetCertificate().GetCertificate()); block != nil {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			if usual := now.Add(usualCert); usual.After(cert.NotAfter) {
				return usual
			}
			return cert.NotAfter
		}
	}
	return now.Add(longestCert)
}
