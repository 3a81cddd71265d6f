package issuer

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/manager/store"
)

const (
	// signers is the number of concurrent requests for certificates.
	signers = 16
	// signRetry is the delay after a CA could not be reached.
	signRetry = 10 * time.Second
)

// signPending signs certificates that could not be signed when they were requested.
func (i *Issuer) signPending(ctx context.Context) {
	for ctx.Err() == nil {
		view, watch := i.store.Watch(store.KindNode, store.KindCluster)
		for ctx.Err() == nil {
			timeout := time.Duration(0)
			if !i.signAll(ctx, view) {
				timeout = signRetry
			}
			if !untilUnsigned(ctx, watch, timeout) {
				break // events were missed: watch again
			}
			view = i.store.View()
		}
		watch.Close()
	}
}

// untilUnsigned blocks until there may be a certificate to sign, or for timeout if that is not 0.
// It filters events, because nodes change all the time. It returns false if events were missed.
func untilUnsigned(ctx context.Context, watch *store.Watch, timeout time.Duration) bool {
	end := time.Now().Add(timeout)
	for {
		commit, all := next(ctx, watch, timeout)
		if commit == nil || slices.ContainsFunc(commit.Events, affectsSigning) {
			return all
		}
		if timeout > 0 {
			timeout = max(1, time.Until(end))
		}
	}
}

func affectsSigning(e store.Event) bool {
	switch o := e.Object.(type) {
	case *swarmv1.Cluster:
		return true
	case *swarmv1.Node:
		return e.Action != store.Remove && swarmv1.AwaitsCertificate(o)
	}
	return false
}

// next waits for the next commit, for at most timeout if that is not 0, and returns nil then. It
// returns false if events were missed.
func next(ctx context.Context, watch *store.Watch, timeout time.Duration) (*store.Commit, bool) {
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	commit, err := watch.Next(ctx)
	return commit, err == nil || ctx.Err() != nil
}

// signAll returns false if some certificates remain because a CA could not be reached.
func (i *Issuer) signAll(ctx context.Context, view *store.View) bool {
	cluster := view.Clusters.Get(i.identity.Subject().ClusterID)
	if cluster == nil {
		return true
	}
	var waiting []*swarmv1.Node
	for node := range view.Nodes.All() {
		if swarmv1.AwaitsCertificate(node) {
			waiting = append(waiting, node)
		}
	}
	if len(waiting) == 0 {
		return true
	}
	signer, err := i.authorityOf(cluster)
	if err != nil {
		i.log.Error("cannot sign certificates", "err", err)
		return false
	}
	var mu sync.Mutex // guards failed
	var failed error
	each(ctx, waiting, func(node *swarmv1.Node) {
		if err := i.signOne(ctx, signer, node); err != nil {
			mu.Lock()
			defer mu.Unlock()
			failed = err
		}
	})
	if failed != nil && ctx.Err() == nil {
		i.log.Warn("cannot sign the certificates of some nodes; retrying", "err", failed)
	}
	return failed == nil
}

// signOne returns an error if a retry may succeed; permanent errors are stored for the node.
func (i *Issuer) signOne(ctx context.Context, signer *authority, node *swarmv1.Node) error {
	before := node.GetCertificate()
	signed := &swarmv1.Certificate{
		Role: node.GetRole(), Csr: before.GetCsr(), Cn: node.GetId(),
		Certificate: before.GetCertificate(), RequestedWith: before.GetRequestedWith(),
	}
	chain, err := i.sign(ctx, signer, signed.GetCsr(), i.subjectOf(node))
	var refused *refusedError
	switch {
	case err == nil:
		signed.Certificate = chain
		signed.Status = &swarmv1.IssuanceStatus{State: swarmv1.IssuanceStatus_ISSUED}
	case errors.As(err, &refused):
		i.log.Error("cannot issue a certificate for a node", "node", node.GetId(), "err", err)
		signed.Status = &swarmv1.IssuanceStatus{State: swarmv1.IssuanceStatus_FAILED, Err: err.Error()}
	default:
		return err
	}
	return i.store.Update(ctx, func(tx *store.Tx) error {
		stored := tx.Nodes.Get(node.GetId())
		if stored == nil || stored.GetRole() != node.GetRole() || !sameRequest(stored.GetCertificate(), node.GetCertificate()) || !i.isCurrent(tx, signer) {
			return nil // if it is still unsigned, the change has triggered another attempt
		}
		next := store.Copy(stored)
		next.Certificate = signed
		return tx.Update(next)
	})
}

// each calls f for all nodes, with limited concurrency, and returns when all calls have. After ctx
// is canceled it starts no more calls.
func each(ctx context.Context, nodes []*swarmv1.Node, f func(*swarmv1.Node)) {
	var wg sync.WaitGroup
	free := make(chan struct{}, signers)
	for _, node := range nodes {
		select {
		case free <- struct{}{}:
		case <-ctx.Done():
			wg.Wait()
			return
		}
		wg.Go(func() {
			defer func() { <-free }()
			panics.Run(ctx, "issue a certificate", node.GetId(), func(context.Context) { f(node) })
		})
	}
	wg.Wait()
}
