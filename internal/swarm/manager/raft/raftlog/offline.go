package raftlog

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Read returns the content of a log without changing it. A manager may write to the log meanwhile:
// the state is then one that the log had during the call.
func Read(cfg Config) (*State, error) {
	stored, err := cfg.Keys.Keys()
	if err != nil {
		return nil, fmt.Errorf("read the key of the raft log: %w", err)
	}
	keys, err := keyringOf(stored)
	if err != nil {
		return nil, err
	}
	if !Exists(cfg.Dir) {
		return nil, fmt.Errorf("%s holds no raft log: %w", cfg.Dir, os.ErrNotExist)
	}
	// While a manager writes, files disappear and the last write is incomplete. Such an error is no
	// damage, and differs when the log is read again.
	for attempt, before := 0, ""; ; attempt++ {
		found, err := read(cfg.Dir, keys)
		if err == nil {
			err = found.loss
		}
		if err == nil {
			return &State{Member: found.me, HardState: found.hard, Snapshot: found.snapshot, Entries: found.entries}, nil
		} else if err.Error() == before || attempt == 100 {
			return nil, err
		}
		before = err.Error()
	}
}

// Report summarizes a log for users.
type Report struct {
	Me          *swarmv1.RaftMember
	Members     []*swarmv1.RaftMember // all managers that this log knows
	Term        uint64
	Snapshot    uint64 // index of the newest one, or 0
	Last        uint64 // index of the last entry
	Unconfirmed uint64 // number of entries at the end that may not have reached a majority
}

func reportOf(state *State, known *members) *Report {
	start := state.Snapshot.GetMetadata().GetIndex()
	r := &Report{
		Me:       state.Member,
		Members:  slices.Collect(maps.Values(known.known)),
		Term:     state.HardState.GetTerm(),
		Snapshot: start,
		Last:     start + uint64(len(state.Entries)),
	}
	r.Unconfirmed = r.Last - max(start, state.HardState.GetCommit())
	slices.SortFunc(r.Members, func(a, b *swarmv1.RaftMember) int { return cmp.Compare(a.GetNodeId(), b.GetNodeId()) })
	return r
}

func (r *Report) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "log of manager %s (%s)\n", r.Me.GetNodeId(), r.Me.GetAddr())
	fmt.Fprintf(&b, "entries up to %d, the last %d possibly not committed; snapshot at %d; term %d\n", r.Last, r.Unconfirmed, r.Snapshot, r.Term)
	fmt.Fprintf(&b, "known managers: %d\n", len(r.Members))
	for _, member := range r.Members {
		fmt.Fprintf(&b, "  %s (%s)\n", member.GetNodeId(), member.GetAddr())
	}
	return b.String()
}

// Restore creates a log for a new cluster whose only member is me, from a snapshot of an old
// cluster: the store's objects are restored, its members are dropped. me must have a raft ID that
// the old cluster did not use. If there is a log in cfg.Dir, the error is ErrExist.
func Restore(cfg Config, me *swarmv1.RaftMember, snapshot *raftpb.Snapshot) error {
	membership, rest, err := splitSnapshot(snapshot.GetData())
	if err != nil {
		return err
	}
	next := &swarmv1.ClusterSnapshot{Members: []*swarmv1.RaftMember{me}, Removed: membership.GetRemoved()}
	for _, member := range membership.GetMembers() {
		next.Removed = append(next.Removed, member.GetRaftId())
	}
	if slices.Contains(next.Removed, me.GetRaftId()) {
		return fmt.Errorf("the raft ID %d belonged to a manager of the old cluster: take another one", me.GetRaftId())
	}
	data, err := joinSnapshot(next, rest)
	if err != nil {
		return err
	}
	meta := proto.CloneOf(snapshot.GetMetadata())
	if meta.GetIndex() == 0 {
		return fmt.Errorf("the snapshot has no index")
	}
	meta.ConfState = raftpb.EnsureConfState(&raftpb.ConfState{Voters: []uint64{me.GetRaftId()}})
	return create(cfg, me, &raftpb.Snapshot{Data: data, Metadata: meta})
}
