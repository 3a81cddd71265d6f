package manager

import (
	"context"
	"slices"
	"sync"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/manager/issuer"
	"github.com/skep/skep/internal/swarm/manager/raft"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// blocked reports whether a node was removed, which revokes its certificate.
func (m *Manager) blocked(nodeID string) bool {
	cluster := m.store.View().Clusters.Get(m.cfg.Identity.Subject().ClusterID)
	_, gone := cluster.GetBlacklistedCertificates()[nodeID]
	return gone
}

// demoted reports whether a node is a worker or unknown, whatever its certificate says. Only the
// leader can tell: followers may not know of a promotion or a join yet.
func (m *Manager) demoted(nodeID string) bool {
	n := m.raft.node.Load()
	return n != nil && n.Leads() && !swarmv1.IsManager(m.store.View().Nodes.Get(nodeID))
}

// superseded reports whether a rotation of the root has revoked a certificate. A manager with an
// outdated state must accept the others, or it would never get a newer one.
func (m *Manager) superseded(certificates *issuer.Issuer, peer *ca.Peer) bool {
	if certificates.Accepts(peer) {
		return false
	}
	n := m.raft.node.Load()
	return n == nil || peer.Role != swarmv1.NodeRole_MANAGER || !n.MayPredate(peer.NodeID, string(peer.Fingerprint))
}

// enforceRevocations makes server check its open connections whenever a node may have lost rights. It
// returns when ctx is canceled.
func (m *Manager) enforceRevocations(ctx context.Context, n *raft.Node, server *rpc.Server) {
	due := wake.New() // many changes during one check need only one more
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watching.Go(func() {
		for ctx.Err() == nil {
			panics.Loop(ctx, "watch the rights of nodes", func(ctx context.Context) { m.watchRights(ctx, due) })
		}
	})
	for {
		changed := n.Changed()
		server.Recheck()
		select {
		case <-due:
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// watchRights notifies due at first and after each commit that may take rights from a node, until ctx
// is canceled or events were missed.
func (m *Manager) watchRights(ctx context.Context, due wake.Signal) {
	_, watch := m.store.Watch(store.KindNode, store.KindCluster)
	defer watch.Close()
	due.Notify()
	for {
		commit, err := watch.Next(ctx)
		if err != nil {
			return
		}
		if slices.ContainsFunc(commit.Events, mayRevoke) {
			due.Notify()
		}
	}
}

// mayRevoke reports whether e may take rights from a node. The cluster object has the root and the
// list of removed nodes.
func mayRevoke(e store.Event) bool {
	node, ok := e.Object.(*swarmv1.Node)
	if !ok {
		return true
	}
	old, _ := e.Old.(*swarmv1.Node)
	// A node that reports a certificate of the new root no longer needs its previous one.
	was := old.GetDescription().GetTlsInfo().GetCertIssuerPublicKey()
	renewed := len(was) > 0 && !slices.Equal(was, node.GetDescription().GetTlsInfo().GetCertIssuerPublicKey())
	return renewed || swarmv1.IsManager(old) && !swarmv1.IsManager(node)
}
