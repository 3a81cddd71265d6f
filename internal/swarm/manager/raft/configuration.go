package raft

import (
	"maps"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// configuration is the membership at one index of the log. It is immutable: each change returns a
// new one.
type configuration struct {
	members map[uint64]*swarmv1.RaftMember
	removed map[uint64]bool // their IDs are never used again
	state   *raftpb.ConfState
}

func newConfiguration(s *swarmv1.ClusterSnapshot, state *raftpb.ConfState) *configuration {
	c := &configuration{members: map[uint64]*swarmv1.RaftMember{}, removed: map[uint64]bool{}, state: raftpb.EnsureConfState(state)}
	for _, m := range s.GetMembers() {
		c.members[m.GetRaftId()] = m
	}
	for _, id := range s.GetRemoved() {
		c.removed[id] = true
	}
	return c
}

// apply returns the configuration after cc, or c itself if cc must have no effect: a removed member
// does not return, and the last one can't be removed. All members must decide this alike.
func (c *configuration) apply(cc *raftpb.ConfChange) *configuration {
	id := cc.GetNodeId()
	next := &configuration{members: maps.Clone(c.members), removed: maps.Clone(c.removed), state: c.state}
	switch cc.GetType() {
	case raftpb.ConfChangeAddNode, raftpb.ConfChangeUpdateNode:
		if c.removed[id] || id == 0 || cc.GetType() == raftpb.ConfChangeUpdateNode && c.members[id] == nil {
			return c
		}
		m := &swarmv1.RaftMember{}
		if err := proto.Unmarshal(cc.GetContext(), m); err != nil || m.GetRaftId() != id {
			m = &swarmv1.RaftMember{RaftId: id, NodeId: c.members[id].GetNodeId(), Addr: c.members[id].GetAddr()}
		}
		next.members[id] = m
	case raftpb.ConfChangeRemoveNode:
		if c.members[id] == nil || len(c.members) == 1 {
			return c
		}
		delete(next.members, id)
		next.removed[id] = true
	default:
		return c
	}
	return next
}

func (c *configuration) withState(state *raftpb.ConfState) *configuration {
	return &configuration{members: c.members, removed: c.removed, state: state}
}

// sorted returns the members in the order of their IDs.
func (c *configuration) sorted() []*swarmv1.RaftMember {
	return slices.SortedFunc(maps.Values(c.members), func(a, b *swarmv1.RaftMember) int {
		if a.GetRaftId() < b.GetRaftId() {
			return -1
		}
		return 1
	})
}

func (c *configuration) byNode(nodeID string) *swarmv1.RaftMember {
	for _, m := range c.members {
		if m.GetNodeId() == nodeID {
			return m
		}
	}
	return nil
}

func (c *configuration) snapshot() *swarmv1.ClusterSnapshot {
	return &swarmv1.ClusterSnapshot{Members: c.sorted(), Removed: slices.Sorted(maps.Keys(c.removed))}
}
