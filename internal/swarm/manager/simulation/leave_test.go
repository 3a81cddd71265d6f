package simulation

import (
	"context"
	"errors"
	"fmt"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// newNode returns the managers' record of a node that is about to join.
func newNode(id string) *swarmv1.Node {
	return &swarmv1.Node{Id: id, Role: swarmv1.NodeRole_WORKER, Spec: &swarmv1.NodeSpec{
		Annotations: &swarmv1.Annotations{Labels: map[string]string{"zone": "a"}}, DesiredRole: swarmv1.NodeRole_WORKER, Membership: swarmv1.NodeSpec_ACCEPTED,
	}}
}

func (w *simulatedSwarm) replaceNode() { w.replace(1 + w.rng.IntN(len(w.nodes)-1)) }

// replace removes the node with an index, which may be up, and adds a new one.
func (w *simulatedSwarm) replace(i int) {
	old, id := w.nodes[i], fmt.Sprintf("n%d", len(w.nodes)+len(w.removed)+1)
	w.removeNode(old)
	w.removed = append(w.removed, old)
	w.nodes[i] = w.join(id, id, old.dir != "")
}

// removeNode does what docker node rm --force does.
func (w *simulatedSwarm) removeNode(old *node) {
	old.removed.Store(true)
	w.requestUntilDone("remove "+old.id, func(ctx context.Context, m *manager) error {
		if w.log.committedStore.View().Nodes.Get(old.id) == nil {
			return nil
		}
		_, err := m.control.RemoveNode(ctx, &swarmv1.RemoveNodeRequest{NodeId: old.id, Force: true})
		return err
	})
}

// join adds a node to the swarm, and starts its agent.
func (w *simulatedSwarm) join(id, hostname string, writes bool) *node {
	w.requestUntilDone(id+" joins as "+hostname, func(ctx context.Context, m *manager) error {
		if w.log.committedStore.View().Nodes.Get(id) != nil {
			return nil
		}
		return m.store.Update(ctx, func(tx *store.Tx) error { return tx.Create(newNode(id)) })
	})
	n := w.machine(id, hostname, writes)
	n.startAgent()
	return n
}

// requestUntilDone calls f with the current leader until it succeeds. f may be called several
// times.
func (w *simulatedSwarm) requestUntilDone(what string, f func(ctx context.Context, m *manager) error) {
	for w.request(what, f) != nil {
		if m, _ := w.log.leading(); m == nil {
			w.elect()
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// leave does what users do on a node that was removed.
func (n *node) leave(ctx context.Context, err error) error {
	if !errors.Is(err, agent.ErrRemoved) || !n.removed.Load() {
		return err
	}
	n.swarm.transcript.logf("%s leaves the swarm", n.id)
	if n.dir == "" {
		for ctx.Err() == nil && n.engine.Clean(ctx, nil) != nil {
			time.Sleep(time.Second)
		}
		return nil
	}
	return agent.Clear(ctx, n.engine, n.dir, n.log)
}
