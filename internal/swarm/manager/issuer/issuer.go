// Package issuer issues certificates: it serves nodes that join or renew on each manager, and signs
// pending requests and rotates the root certificate on the leader.
//
// A certificate is signed in the goroutine of the request, and stored with the node in one
// transaction; so when a thousand nodes join at once, signing uses all cores and the transactions
// share raft entries. Only certificates that can't be signed at once, because an external CA is
// slow or unreachable, are left to Run on the leader.
//
// The key of the old root may be in other hands when a rotation begins. So from then on its signature
// proves nothing, and only the certificates that are on record in the store are accepted and renewed.
//
// After a rotation of the root certificate, nodes that were down have certificates of a root that
// is no longer trusted. But the store has a copy of each node's certificate, and managers accept
// exact matches, so these nodes can reconnect and renew. A node whose renewal was interrupted after
// the manager's write, but before its own, has to join again.
package issuer

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

// Config configures an [Issuer].
type Config struct {
	Store    *store.Store
	Identity *ca.Identity
	Logger   *slog.Logger
}

// Issuer implements the CA and NodeCA services on every manager.
type Issuer struct {
	swarmv1.UnimplementedCAServer
	swarmv1.UnimplementedNodeCAServer

	store     *store.Store
	identity  *ca.Identity
	log       *slog.Logger
	authority atomic.Pointer[authority] // cached until the cluster's root changes
	bridge    atomic.Pointer[bridge]
}

var (
	_ swarmv1.CAServer     = (*Issuer)(nil)
	_ swarmv1.NodeCAServer = (*Issuer)(nil)
)

// New returns an issuer that serves requests, and makes identity accept certificates that are in
// the store. The leader must also call Run.
func New(cfg Config) *Issuer {
	i := &Issuer{store: cfg.Store, identity: cfg.Identity, log: cfg.Logger}
	i.identity.SetTrusted(i.isTrusted)
	return i
}

// Run signs pending certificates and moves nodes to a new root, until ctx is canceled. It returns
// nil then, and an error if it can't start.
func (i *Issuer) Run(ctx context.Context) error {
	if err := i.rememberOwn(ctx); err != nil && ctx.Err() == nil {
		return err
	}
	var wg sync.WaitGroup
	wg.Go(func() { panics.Loop(ctx, "sign certificates", i.signPending) })
	wg.Go(func() { panics.Loop(ctx, "rotate the root certificate", i.followRoot) })
	wg.Wait()
	return nil
}

// rememberOwn stores the certificate of the swarm's first manager, which no issuer has stored, so
// that other managers can accept it like any other.
func (i *Issuer) rememberOwn(ctx context.Context) error {
	me := i.identity.Subject().NodeID
	if node := i.store.View().Nodes.Get(me); node == nil || len(node.GetCertificate().GetCertificate()) > 0 {
		return nil
	}
	err := i.store.Update(ctx, func(tx *store.Tx) error {
		stored := tx.Nodes.Get(me)
		if stored == nil || len(stored.GetCertificate().GetCertificate()) > 0 {
			return nil
		}
		next := store.Copy(stored)
		c := stored.GetCertificate()
		next.Certificate = &swarmv1.Certificate{Role: stored.GetRole(), Cn: me, Csr: c.GetCsr(), Status: c.GetStatus(), Certificate: i.identity.Chain()}
		return tx.Update(next)
	})
	if err != nil {
		return fmt.Errorf("store the certificate of this manager: %w", err)
	}
	return nil
}

// cluster returns the cluster object, or nil if this manager doesn't have it yet.
func (i *Issuer) cluster() *swarmv1.Cluster {
	return i.store.View().Clusters.Get(i.identity.Subject().ClusterID)
}
