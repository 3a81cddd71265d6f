package raftlog

import (
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Recovery restarts a cluster that has lost its majority permanently, with a single manager.
// NewRecovery determines the changes, String describes them, and Apply makes them.
//
// All entries of the log are kept, even those that may not have reached a majority: the lost leader
// may have acknowledged them to clients. So an entry that was never acknowledged may take effect,
// as it may after any timeout. A log that has lost its end is accepted, and String says so.
type Recovery struct {
	Report  *Report
	State   *State                // of the log before the recovery; it must not be modified
	Removed []*swarmv1.RaftMember // managers that are removed from the cluster

	log     *Log
	entries []*raftpb.Entry // to append
}

// NewRecovery prepares a recovery from the log of a stopped manager. addr is the manager's new
// address; empty keeps the old one. The log stays locked until Close.
func NewRecovery(cfg Config, addr string) (*Recovery, error) {
	log, state, err := openLog(cfg, true)
	if err != nil {
		return nil, err
	}
	r := &Recovery{State: state, log: log}
	if err := r.plan(state, addr); err != nil {
		log.Close()
		return nil, err
	}
	return r, nil
}

func (r *Recovery) plan(state *State, addr string) error {
	known, err := membersOf(state.Snapshot, state.Entries)
	if err != nil {
		return fmt.Errorf("read the members in the raft log: %w", err)
	}
	r.Report = reportOf(state, known)
	if r.Report.Last == 0 {
		return fmt.Errorf("the log of this manager is empty: it never received any state that could be recovered")
	}
	id := state.Member.GetRaftId()
	if known.removed[id] {
		return fmt.Errorf("this manager was removed from the swarm before it stopped: recover on one that was not, or make a new swarm from its state with `skep backup` and `skep restore`")
	}
	me, member := known.known[id], proto.CloneOf(state.Member)
	if me != nil {
		member = proto.CloneOf(me)
	}
	if addr != "" {
		member.Addr = addr
	}
	switch {
	case me == nil:
		err = r.change(raftpb.ConfChangeAddNode, member)
	case me.GetAddr() != member.GetAddr():
		err = r.change(raftpb.ConfChangeUpdateNode, member)
	}
	for _, other := range r.Report.Members {
		if err == nil && other.GetRaftId() != id {
			r.Removed = append(r.Removed, other)
			err = r.change(raftpb.ConfChangeRemoveNode, other)
		}
	}
	return err
}

// change appends a change of the members, like a leader.
func (r *Recovery) change(kind raftpb.ConfChangeType, member *swarmv1.RaftMember) error {
	change := &raftpb.ConfChange{Type: kind.Enum(), NodeId: new(member.GetRaftId())}
	if kind != raftpb.ConfChangeRemoveNode {
		context, err := proto.Marshal(member)
		if err != nil {
			return err
		}
		change.Context = context
	}
	return r.Append(raftpb.EntryConfChange, change)
}

// Append adds an entry to those that Apply writes and commits.
func (r *Recovery) Append(kind raftpb.EntryType, content proto.Message) error {
	data, err := proto.Marshal(content)
	if err != nil {
		return err
	}
	r.entries = append(r.entries, &raftpb.Entry{
		Type:  kind.Enum(),
		Term:  new(r.Report.Term),
		Index: new(r.Report.Last + uint64(len(r.entries)) + 1),
		Data:  data,
	})
	return nil
}

// String describes what Apply will do.
func (r *Recovery) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s\nThis manager (%s) continues as the only manager, with all %d entries of its log.\n", r.Report, r.Report.Me.GetNodeId(), r.Report.Last)
	if r.Report.Unconfirmed > 0 {
		fmt.Fprintf(&b, "This includes the last %d, which may not have reached a majority: the lost managers may have acknowledged them to clients.\n", r.Report.Unconfirmed)
	}
	if r.log.loss != nil {
		fmt.Fprintf(&b, "Warning: %v. These changes are lost for good. Prefer another manager, or a newer backup.\n",
			r.log.loss)
	}
	for _, member := range r.Removed {
		fmt.Fprintf(&b, "%s (%s) is removed from the managers. Do not start it again with its old state.\n", member.GetNodeId(), member.GetAddr())
	}
	return b.String()
}

// Apply makes the changes atomically.
func (r *Recovery) Apply() error {
	l := r.log
	l.snapshots.Lock()
	defer l.snapshots.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	next := l.log
	next.entries = slices.Concat(l.log.entries, r.entries)
	next.hard = proto.CloneOf(l.log.hard)
	next.hard.Commit = new(r.Report.Last + uint64(len(r.entries)))
	return l.replace(next, l.writeBase)
}

// Close unlocks the log.
func (r *Recovery) Close() error { return r.log.Close() }
