package issuer

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

const (
	// maxRenewals is how many nodes renew at once during a rotation. Each completed renewal makes room
	// for the next, so the rotation runs as fast as the swarm can.
	maxRenewals = 200
	// renewTimeout is how long a node counts for the window. After twice that time it is asked again,
	// and then after growing delays.
	renewTimeout = 10 * time.Second
	// workerTimeout is how long a rotation waits for a worker that was asked to renew, so that no worker
	// can keep the old root alive. It leaves time for several retries.
	workerTimeout = 2 * time.Minute
	// Least times between two scans of all nodes, during a rotation and otherwise.
	rotationInterval = 100 * time.Millisecond
	idleInterval     = 5 * time.Second
)

// attempt records when a node was asked to renew, and how often.
type attempt struct {
	at    time.Time
	times int
}

// rotation tracks which nodes have been asked to get a certificate of the current signer.
type rotation struct {
	signer string // public key of the signer
	asked  map[string]attempt
	// since has the time at which a node was first asked. It is kept whatever the node reports.
	since map[string]time.Time
}

// progress is the result of a scan.
type progress struct {
	ask     []*swarmv1.Node
	waiting int // number of nodes that are up and have no certificate of the current signer
	behind  int // number of nodes that are down and have none either
	overdue int // number of waiting nodes that are workers and have exceeded workerTimeout
}

// scan scans all nodes and decides which to ask. It doesn't wait for nodes that are down, which can
// reconnect with their old certificate, or that have never connected.
func (r *rotation) scan(nodes iter.Seq[*swarmv1.Node], signer issuerInfo, now time.Time) progress {
	if r.signer != string(signer.publicKey) { // renewals for another signer don't count
		r.signer, r.asked, r.since = string(signer.publicKey), map[string]attempt{}, map[string]time.Time{}
	}
	var p progress
	underway := 0
	for node := range nodes {
		if node.GetDescription().GetTlsInfo() == nil {
			continue
		}
		if signer.signed(node) {
			delete(r.asked, node.GetId())
			continue
		}
		if node.GetStatus().GetState() == swarmv1.NodeStatus_DOWN {
			p.behind++
			continue
		}
		p.waiting++
		before, known := r.asked[node.GetId()]
		state := node.GetCertificate().GetStatus().GetState()
		renewing := state == swarmv1.IssuanceStatus_ROTATE || state == swarmv1.IssuanceStatus_RENEW || state == swarmv1.IssuanceStatus_PENDING
		if renewing && !known { // asked by the previous leader
			before = attempt{at: now, times: 1}
			r.asked[node.GetId()] = before
		}
		if r.isOverdue(node, before, now) {
			p.overdue++
		}
		again := renewTimeout << min(before.times, 14)
		switch {
		case before.times > 0 && now.Sub(before.at) < renewTimeout:
			underway++
		case !renewing && (before.times == 0 || now.Sub(before.at) >= again):
			p.ask = append(p.ask, node)
		}
	}
	p.ask = p.ask[:min(len(p.ask), max(0, maxRenewals-underway))]
	return p
}

// isOverdue reports whether node is a worker that has exceeded workerTimeout. Managers are waited for:
// their certificates show that the new root can sign.
func (r *rotation) isOverdue(node *swarmv1.Node, last attempt, now time.Time) bool {
	since, known := r.since[node.GetId()]
	if !known && last.times > 0 {
		since, known = last.at, true
		r.since[node.GetId()] = since
	}
	return known && node.GetRole() == swarmv1.NodeRole_WORKER && now.Sub(since) >= workerTimeout
}

// complete reports whether the rotation waits for no node.
func (p progress) complete() bool { return p.waiting == p.overdue }

// followRoot makes nodes renew that don't have a certificate of the current signer, and ends a
// rotation when all have one. After that it watches for nodes that reconnect.
func (i *Issuer) followRoot(ctx context.Context) {
	r := &rotation{}
	for ctx.Err() == nil {
		_, watch := i.store.Watch(store.KindNode, store.KindCluster)
		for ctx.Err() == nil {
			pause, timeout := idleInterval, time.Duration(0)
			rotating, waiting := i.step(ctx, r)
			if rotating {
				pause = rotationInterval
			}
			if rotating || waiting {
				timeout = renewTimeout
			}
			if !waitForChange(ctx, watch, pause, timeout) {
				break // events were missed: watch again
			}
		}
		watch.Close()
	}
}

// waitForChange blocks until the cluster has changed, or until nodes have changed and pause is over,
// or for timeout if that is not 0. It returns false if events were missed.
func waitForChange(ctx context.Context, watch *store.Watch, pause, timeout time.Duration) bool {
	rested := time.Now().Add(pause)
	commit, all := next(ctx, watch, timeout)
	for commit != nil && !ofCluster(commit) && time.Now().Before(rested) {
		commit, all = next(ctx, watch, max(1, time.Until(rested)))
	}
	return all
}

func ofCluster(commit *store.Commit) bool {
	return slices.ContainsFunc(commit.Events, func(e store.Event) bool {
		_, ok := e.Object.(*swarmv1.Cluster)
		return ok
	})
}

// step scans all nodes once, and acts on the result.
func (i *Issuer) step(ctx context.Context, r *rotation) (rotating, waiting bool) {
	view := i.store.View()
	cluster := view.Clusters.Get(i.identity.Subject().ClusterID)
	if cluster == nil {
		return false, false
	}
	signer, err := i.authorityOf(cluster)
	if err != nil {
		i.log.Error("cannot use the swarm's root certificate", "err", err)
		return false, false
	}
	rotating = cluster.GetRootCa().GetRootRotation() != nil
	p := r.scan(view.Nodes.All(), signer.issuer, time.Now())
	each(ctx, p.ask, func(node *swarmv1.Node) {
		if err := i.requestRenewal(ctx, node.GetId()); err != nil && ctx.Err() == nil {
			i.log.Warn("cannot request a certificate renewal of a node; retrying", "node", node.GetId(), "err", err)
		}
	})
	for _, node := range p.ask {
		r.asked[node.GetId()] = attempt{at: time.Now(), times: r.asked[node.GetId()].times + 1}
	}
	if rotating && p.complete() {
		if err := i.finish(ctx, signer, r, p); err != nil && ctx.Err() == nil {
			i.log.Error("cannot complete the rotation of the root certificate; retrying", "err", err)
		}
	}
	return rotating, p.waiting > 0
}

func (i *Issuer) requestRenewal(ctx context.Context, id string) error {
	return i.store.Update(ctx, func(tx *store.Tx) error {
		stored := tx.Nodes.Get(id)
		switch stored.GetCertificate().GetStatus().GetState() {
		case swarmv1.IssuanceStatus_ROTATE, swarmv1.IssuanceStatus_RENEW, swarmv1.IssuanceStatus_PENDING:
			return nil
		}
		if stored == nil {
			return nil
		}
		next := store.Copy(stored)
		c := stored.GetCertificate()
		next.Certificate = &swarmv1.Certificate{
			Role: c.GetRole(), Csr: c.GetCsr(), Certificate: c.GetCertificate(), Cn: c.GetCn(),
			RequestedWith: c.GetRequestedWith(),
			Status:        &swarmv1.IssuanceStatus{State: swarmv1.IssuanceStatus_ROTATE},
		}
		return tx.Update(next)
	})
}

var errNotYet = errors.New("a node without a certificate of the new root has come back")

// finish makes the new root the current one. The join tokens include its digest, so they are
// replaced. Nodes that are down or overdue can still renew with the certificates on record.
func (i *Issuer) finish(ctx context.Context, signer *authority, r *rotation, p progress) error {
	since := maps.Clone(r.since) // the transaction may run after ctx is done
	next := signer.rootCA.GetRootRotation()
	err := i.store.Update(ctx, func(tx *store.Tx) error {
		cluster := tx.Clusters.Get(i.identity.Subject().ClusterID)
		if cluster.GetRootCa() != signer.rootCA {
			return nil // the rotation was changed or canceled
		}
		fresh := rotation{signer: string(signer.issuer.publicKey), asked: map[string]attempt{}, since: since}
		if !fresh.scan(tx.Nodes.All(), signer.issuer, time.Now()).complete() {
			return errNotYet
		}
		cluster = store.Copy(cluster)
		cluster.RootCa = &swarmv1.RootCA{
			CaCert: next.GetCaCert(), CaKey: next.GetCaKey(), CaCertHash: ca.Digest(next.GetCaCert()),
			JoinTokens: newTokens(next.GetCaCert()), LastForcedRotation: signer.rootCA.GetLastForcedRotation(),
		}
		return tx.Update(cluster)
	})
	if errors.Is(err, errNotYet) {
		return nil
	}
	if err == nil {
		i.log.Info("completed the rotation of the root certificate",
			"digest", ca.Digest(next.GetCaCert()), "down", p.behind, "overdue", p.overdue)
	}
	return err
}
