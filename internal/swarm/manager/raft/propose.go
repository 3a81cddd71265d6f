package raft

import (
	"context"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// proposer proposes the store's changes in one leadership term. Proposals are rejected if the term
// has ended, even if this member leads again and the store doesn't know of either yet.
type proposer struct {
	n    *Node
	term uint64
}

var _ store.Proposer = (*proposer)(nil)

// Propose implements store.Proposer. It never blocks: the store limits the number of entries in
// flight.
func (p *proposer) Propose(req *swarmv1.InternalRaftRequest, done func(index uint64, err error)) {
	req.Id = p.n.ids.Add(1)
	data, err := req.MarshalVT()
	if err != nil {
		panic(fmt.Sprintf("raft: the store proposes what cannot be encoded: %v", err))
	}
	next := &proposal{entry: &raftpb.Entry{Type: raftpb.EntryNormal.Enum(), Data: data}, term: p.term, done: done}
	if !p.n.events.put(func(c *core) { c.propose(next) }) {
		done(0, store.ErrNotLeader)
	}
}

// Barrier returns when this member has applied everything that was committed when Barrier was
// called: a view of the store taken afterwards is not stale. Without a leader it returns
// ErrNoLeader.
func (n *Node) Barrier(ctx context.Context) error {
	answer := make(chan error, 1)
	r := &read{done: func(err error) { answer <- err }}
	if !n.events.put(func(c *core) { c.reads.add(r) }) {
		return ErrStopped
	}
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		if n.status.Load().leader == 0 {
			return ErrNoLeader
		}
		return fmt.Errorf("wait for this manager's state to catch up with the leader's: %w", ctx.Err())
	}
}
