package raft

import (
	"context"
	"maps"
)

// Status is a member's view of the raft cluster.
type Status struct {
	RaftID uint64
	// Leader is nil while no leader is known.
	Leader *Member
	// Leading reports whether this member is the leader and its store accepts changes.
	Leading bool
	// Predecessor is the node ID of the leader that has transferred leadership to this member for this term, or "".
	Predecessor string
	Term        uint64
	Applied     uint64 // index of the last applied entry
	// Quorum is false once an election must have failed for lack of members.
	Quorum  bool
	Members []Member // in the order of their raft IDs
}

// Member is one of the swarm's managers.
type Member struct {
	RaftID uint64
	NodeID string
	Addr   string
	Leader bool
	// Reachable means that the member answers the leader, and has lately written to its disk. Other members have that from
	// the leader's last heartbeat. Without a leader, it is true until they fail to reach the member themselves.
	Reachable bool
}

// coreStatus is a snapshot of the core for other goroutines. It is immutable.
type coreStatus struct {
	config       *configuration
	term         uint64
	leader       uint64
	predecessor  uint64 // see Status.Predecessor
	leading      bool
	newLeader    bool // it leads for less than an election timeout, and may not have heard from all members
	leaderless   bool
	leaderActive bool // this member leads, or the leader has sent a message within an election timeout
	active       map[uint64]bool
	failed       map[uint64]bool // see core.hasFailed
	stopped      bool
}

func (c *core) changedSince(s *coreStatus) bool {
	return s.leader != c.leader() || s.leading != c.leading || s.config != c.config
}

// publish updates the status that other goroutines see. Only the core's goroutine may call it while
// the node runs.
func (n *Node) publish(stopped bool) {
	c := n.core
	next := &coreStatus{
		config: c.config, term: c.raw.BasicStatus().GetTerm(), leader: c.leader(), leading: c.leading && !stopped,
		newLeader:  c.leading && c.ticks-c.termStart <= uint64(c.election),
		leaderless: c.leaderless() || stopped, active: make(map[uint64]bool, len(c.config.members)), stopped: stopped,
		leaderActive: c.leader() != 0 && c.active(c.leader()), failed: c.failedMembers(),
	}
	if c.handover != nil && c.term == c.handover.GetTerm()+1 {
		next.predecessor = c.handover.GetFrom()
	}
	for id := range c.config.members {
		next.active[id] = c.active(id)
	}
	old := n.status.Swap(next)
	if old == nil || old.leader != next.leader || old.leading != next.leading || old.config != next.config ||
		old.leaderless != next.leaderless || old.newLeader != next.newLeader || !maps.Equal(old.active, next.active) || stopped {
		n.changed.Notify()
	}
}

// Status returns the current status. It may be called at any time.
func (n *Node) Status() Status {
	s := n.status.Load()
	st := Status{RaftID: n.cfg.Me.GetRaftId(), Leading: s.leading, Term: s.term, Quorum: !s.leaderless}
	st.Predecessor = s.config.members[s.predecessor].GetNodeId()
	if latest := n.memory.latest.Load(); latest != nil {
		st.Applied = latest.index
	}
	for _, m := range s.config.sorted() {
		id := m.GetRaftId()
		st.Members = append(st.Members, Member{
			RaftID: id, NodeID: m.GetNodeId(), Addr: m.GetAddr(), Leader: id == s.leader,
			Reachable: s.isReachable(id, n.transport.Lost(id)),
		})
		if id == s.leader {
			leader := st.Members[len(st.Members)-1]
			st.Leader = &leader
		}
	}
	return st
}

// isReachable returns Member.Reachable. isLost means that this member's last message to that one has failed. Followers send each
// other nothing, so that may be long ago.
func (s *coreStatus) isReachable(id uint64, isLost bool) bool {
	if s.stopped || s.failed[id] {
		return false
	}
	return s.leaderActive || s.active[id] || !isLost
}

// Changed returns a channel that is closed at the next change of the leader, this member's
// leadership, or the members.
func (n *Node) Changed() <-chan struct{} { return n.changed.Next() }

// await blocks until ok returns true for the current status.
func (n *Node) await(ctx context.Context, ok func(*coreStatus) bool) error {
	for {
		changed := n.changed.Next()
		s := n.status.Load()
		switch {
		case ok(s):
			return nil
		case s.stopped:
			return ErrStopped
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
