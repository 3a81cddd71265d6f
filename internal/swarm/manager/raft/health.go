package raft

import (
	"context"
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// This file finds the members that could not take part in an election or a commit. A member with a hanging disk still
// answers heartbeats, and an idle swarm writes nothing that would show the fault. So each member probes its disk, and
// reports a failure in its responses to heartbeats. The leader repeats what it knows in its heartbeats.
//
// Both messages carry the raft IDs of the failed members as the indexes of empty entries. Raft reads no entries in these
// messages, so Docker's managers ignore them.

const (
	// probeInterval is the time between two probes of the disk.
	probeInterval = 10 * time.Second
	// maxUnproven is how long a disk counts as working after its last successful probe.
	maxUnproven = 2 * probeInterval
)

// probeDisk tests the disk of the log until ctx is done.
func (n *Node) probeDisk(ctx context.Context) {
	ticker := time.NewTicker(probeInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if err := n.cfg.Log.Probe(); err != nil {
			n.logger.Warn("the disk of the raft log has failed a test write; retrying", "err", err)
			continue
		}
		n.diskProbed.Store(new(time.Now()))
	}
}

// hasFailedDisk reports whether this member's disk has passed no probe lately.
func (n *Node) hasFailedDisk() bool { return time.Since(*n.diskProbed.Load()) > maxUnproven }

// hasFailed reports whether a member is known to be unable to vote and to store entries. Only the leader knows of silent members.
func (c *core) hasFailed(id uint64) bool {
	switch {
	case id == c.me && c.hasFailedDisk:
		return true
	case c.term != 0:
		return id != c.me && (c.failedDisks[id] || !c.active(id))
	}
	return c.leader() != 0 && c.failedAtLeader[id]
}

// failedMembers returns the members for which hasFailed is true. It is nil if there are none.
func (c *core) failedMembers() (failed map[uint64]bool) {
	for id := range c.config.members {
		if !c.hasFailed(id) {
			continue
		}
		if failed == nil {
			failed = map[uint64]bool{}
		}
		failed[id] = true
	}
	return failed
}

// addHealth adds the failed members to a heartbeat, or this member to a response if its disk has failed.
func (c *core) addHealth(m *raftpb.Message) {
	var failed []uint64
	switch {
	case m.GetType() == raftpb.MsgHeartbeat:
		failed = slices.Sorted(maps.Keys(c.failedMembers()))
	case m.GetType() == raftpb.MsgHeartbeatResp && c.hasFailedDisk:
		failed = []uint64{c.me}
	}
	for _, id := range failed {
		m.Entries = append(m.Entries, &raftpb.Entry{Index: new(id)})
	}
}

// readHealth records what addHealth has added to a message of another member.
func (c *core) readHealth(m *raftpb.Message) {
	switch {
	case m.GetType() == raftpb.MsgHeartbeatResp:
		c.failedDisks[m.GetFrom()] = len(m.GetEntries()) > 0
	case m.GetType() == raftpb.MsgHeartbeat && m.GetFrom() == c.leader():
		clear(c.failedAtLeader)
		for _, e := range m.GetEntries() {
			c.failedAtLeader[e.GetIndex()] = true
		}
	}
}
