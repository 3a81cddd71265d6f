package raft

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"log/slog"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"
)

const (
	heartbeatTicks  = 1
	defaultElection = 10

	// maxMessage is the most bytes of entries in one message, unless a single entry is larger. The
	// store's largest entry has 1.5 MiB.
	maxMessage = 512 << 10
	// At most maxInFlight messages with maxInFlightBytes are sent to a member before it responds.
	maxInFlight      = 256
	maxInFlightBytes = 32 << 20
	// maxApplying is the most bytes of entries that wait to be applied.
	maxApplying = 4 << 20
	// maxUncommitted is the most bytes of uncommitted proposals in the log; further ones wait.
	maxUncommitted = 32 << 20
)

// core is the deterministic part of a member, without clock, disk, network or goroutines. Its
// methods must not be called concurrently. Like raft's Ready, collect returns what has to be done
// next.
type core struct {
	raw      *raft.RawNode
	log      *memoryLog
	logger   *slog.Logger
	me       uint64
	election int // ticks
	nodes    int // of the swarm; see slowdown

	takeover bool // Docker's managers may be members
	ticks    uint64
	lastSeen map[uint64]uint64 // tick of the last message from each member
	// hasFailedDisk is about this member. failedDisks has the last response of each other member to this one's heartbeats,
	// and failedAtLeader the last heartbeat of the leader; see health.go.
	hasFailedDisk               bool
	failedDisks, failedAtLeader map[uint64]bool
	// suspectUntil is the tick until which the leader counts as failed; see unreachable.
	suspectUntil uint64
	extraTicks   uint64 // to add to the next tick, if the leader is still suspect then
	lastLeader   uint64 // tick at which a leader was last known
	// handover is the last message by which a leader has transferred leadership to this member, or nil.
	handover *raftpb.Message

	config *configuration // as of the last entry that was emitted to the applier

	// term is the one in which this member leads, else 0. The store leads once the first entry of
	// the term, which is empty, has been emitted: no older proposal is in flight then. From then on
	// lastIndex is the index of the last entry in the log, because only the proposals here add to
	// it.
	term      uint64
	leading   bool
	lastIndex uint64
	termStart uint64 // tick at which the term began
	// Until confIndex is applied, raft would replace a change of members by an empty entry.
	confIndex uint64

	pending  []*proposal // not yet in the log, in order
	inFlight []*proposal // in the log and not yet emitted, in order

	reads         reads
	removalClaims map[uint64]bool // members that have reported this one as removed, since a leader was last known
}

// proposal is an entry that this member wants to append to the log.
type proposal struct {
	entry *raftpb.Entry
	term  uint64 // the leadership term in which it was made
	index uint64 // in the log
	done  func(index uint64, err error)
}

// output is the work that collect returns. Each list keeps its order; messages may be sent before
// anything is written.
type output struct {
	messages  []*raftpb.Message
	snapshots []outgoingSnapshot
	writes    []*raftpb.Message // MsgStorageAppend messages
	work      []applyWork
	config    *configuration // set if the members have changed
	removed   bool           // this member was removed
	farewell  bool           // a message to a removed member waits for the disk; see holdFarewell
}

func newCore(me uint64, election int, log *memoryLog, applied uint64, config *configuration, logger *slog.Logger) (*core, error) {
	raw, err := raft.NewRawNode(&raft.Config{
		ID:                        me,
		ElectionTick:              election,
		HeartbeatTick:             heartbeatTicks,
		Storage:                   log,
		Applied:                   applied,
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             maxMessage,
		MaxCommittedSizePerReady:  maxApplying,
		MaxUncommittedEntriesSize: maxUncommitted,
		MaxInflightMsgs:           maxInFlight,
		MaxInflightBytes:          maxInFlightBytes,
		CheckQuorum:               true,
		PreVote:                   true,
		DisableProposalForwarding: true,
		StepDownOnRemoval:         true,
		Logger:                    raftLogger{logger},
	})
	if err != nil {
		return nil, fmt.Errorf("create the raft node: %w", err)
	}
	var number [8]byte
	_, _ = rand.Read(number[:]) // never fails
	return &core{
		reads: reads{requestID: binary.BigEndian.Uint64(number[:])},
		raw:   raw, log: log, logger: logger, me: me, election: election,
		lastSeen: map[uint64]uint64{}, removalClaims: map[uint64]bool{}, config: config,
		failedDisks: map[uint64]bool{}, failedAtLeader: map[uint64]bool{},
	}, nil
}

// campaign starts an election at once if this is the only member.
func (c *core) campaign() {
	status := c.raw.BasicStatus()
	if status.RaftState != raft.StateFollower || status.Applied < status.GetCommit() || len(c.config.members) != 1 || c.config.members[c.me] == nil {
		return
	}
	if err := c.raw.Campaign(); err != nil {
		c.logger.Debug("campaign", "error", err)
	}
}

// step processes a message of another member.
func (c *core) step(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgProp || raft.IsLocalMsg(m.GetType()) {
		return // only the leader's own store proposes
	}
	if m.GetType() == raftpb.MsgSnap && c.config.members[c.me] == nil && !c.config.removed[c.me] {
		c.addSelfToVoters(m.GetSnapshot().GetMetadata())
	}
	c.lastSeen[m.GetFrom()] = c.ticks
	if m.GetType() == raftpb.MsgTimeoutNow {
		c.handover = m
	}
	if err := c.raw.Step(m); err != nil {
		c.logger.Debug("raft rejected a message", "type", m.GetType(), "from", m.GetFrom(), "error", err)
	}
	c.readHealth(m)
	if m.GetFrom() == c.leader() {
		c.suspectUntil = 0
	}
}

// addSelfToVoters adds this member to the voters of a snapshot that it receives before the entry that
// adds it. Docker 20.10 sends the snapshot that it has on disk, which may be older than this
// membership. Raft ignores a snapshot without this member, however often it is sent, and the others
// would wait for this member's vote forever. The entry that adds this member follows the snapshot.
func (c *core) addSelfToVoters(s *raftpb.SnapshotMetadata) {
	if s != nil && !slices.Contains(s.GetConfState().GetVoters(), c.me) {
		s.ConfState = raftpb.EnsureConfState(s.ConfState)
		s.ConfState.Voters = append(s.ConfState.Voters, c.me)
	}
}

// stepResponses passes raft the responses that it requested for entries that are now written or
// applied.
func (c *core) stepResponses(responses []*raftpb.Message) {
	for _, m := range responses {
		if m.GetTo() == c.me {
			if err := c.raw.Step(m); err != nil {
				c.logger.Debug("raft rejected a response", "type", m.GetType(), "error", err)
			}
		}
	}
}

// compact drops entries up to index from memory, except those that raft doesn't know to be applied:
// it reads them again before an election.
func (c *core) compact(index uint64) {
	_ = c.log.Compact(min(index, c.raw.BasicStatus().Applied)) // fails if they are compacted already
}

// limitToReplicated lowers index to the last entry that all members have, if this one leads.
func (c *core) limitToReplicated(index uint64) uint64 {
	if c.leading && index > 0 {
		c.raw.WithProgress(func(_ uint64, _ raft.ProgressType, p tracker.Progress) { index = min(index, p.Match) })
	}
	return index
}

func (c *core) propose(p *proposal) { c.pending = append(c.pending, p) }

// proposePending moves pending proposals into the log. They stay pending while leadership is being
// transferred, too much is uncommitted, or the previous change of members is not applied.
func (c *core) proposePending() {
	for len(c.pending) > 0 && c.leading && c.pending[0].term == c.term {
		n, size := 0, 0
		for _, p := range c.pending {
			if size += len(p.entry.GetData()); p.term != c.term || n > 0 && size > maxMessage || !c.canPropose(p) {
				break
			}
			n++
		}
		if n == 0 {
			return
		}
		entries := make([]*raftpb.Entry, n)
		for i, p := range c.pending[:n] {
			entries[i] = p.entry
		}
		err := c.raw.Step(&raftpb.Message{Type: raftpb.MsgProp.Enum(), From: new(c.me), Entries: entries})
		if err != nil {
			return
		}
		for _, p := range c.pending[:n] {
			c.lastIndex++
			p.index = c.lastIndex
		}
		c.inFlight = append(c.inFlight, c.pending[:n]...)
		c.pending = c.pending[n:]
	}
}

// canPropose returns false for a change of members until the previous one is applied.
func (c *core) canPropose(p *proposal) bool {
	return p.entry.GetType() == raftpb.EntryNormal || c.raw.BasicStatus().Applied >= c.confIndex
}

// collect returns all work that has become due.
func (c *core) collect() output {
	var out output
	c.campaign()
	for {
		c.checkLeadership(&out)
		c.proposePending()
		c.reads.send(c)
		if !c.raw.HasReady() {
			break
		}
		ready := c.raw.Ready()
		// If this Ready ends the leadership, end it before its entries are applied: they may be
		// another leader's.
		c.checkLeadership(&out)
		if !raft.IsEmptySnap(ready.Snapshot) {
			c.adoptSnapshot(ready.Snapshot, &out)
		}
		c.reads.receive(ready.ReadStates, &out)
		out.farewell = c.holdFarewell(&ready) || out.farewell
		for _, m := range ready.Messages {
			switch {
			case m.GetTo() == raft.LocalAppendThread:
				out.writes = append(out.writes, m)
			case m.GetTo() == raft.LocalApplyThread:
				c.emitCommitted(m, &out)
			case m.GetType() == raftpb.MsgSnap:
				out.snapshots = append(out.snapshots, c.log.outgoing(m))
			default:
				c.addHealth(m)
				out.messages = append(out.messages, m)
			}
		}
	}
	c.rejectStale(&out)
	c.reads.emitFailed(&out)
	if c.removedByMajority() {
		out.removed = true
	}
	return out
}

// holdFarewell delays the message by which one of two members learns that it is removed, until the
// removal is on this member's disk. The other one stops voting then: if this member restarted without
// knowing of the removal, it would wait for that vote forever.
func (c *core) holdFarewell(ready *raft.Ready) (held bool) {
	if c.term == 0 || len(c.config.members) != 2 || !removesOther(ready.CommittedEntries, c.me) {
		return false
	}
	i := slices.IndexFunc(ready.Messages, func(m *raftpb.Message) bool { return m.GetTo() == raft.LocalAppendThread })
	if i < 0 {
		return false
	}
	write := ready.Messages[i]
	ready.Messages = slices.DeleteFunc(ready.Messages, func(m *raftpb.Message) bool {
		if !hasCommitIndex(m) {
			return false
		}
		write.Responses = append(write.Responses, m)
		held = true
		return true
	})
	return held
}

// hasCommitIndex reports whether m is a leader's message that tells how much is committed.
func hasCommitIndex(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgApp || m.GetType() == raftpb.MsgHeartbeat
}

func removesOther(entries []*raftpb.Entry, me uint64) bool {
	return slices.ContainsFunc(entries, func(e *raftpb.Entry) bool {
		change := &raftpb.ConfChange{}
		return e.GetType() == raftpb.EntryConfChange && proto.Unmarshal(e.GetData(), change) == nil &&
			change.GetType() == raftpb.ConfChangeRemoveNode && change.GetNodeId() != me
	})
}

// checkLeadership compares raft's state with the one that the store has.
func (c *core) checkLeadership(out *output) {
	status := c.raw.BasicStatus()
	term := uint64(0)
	if status.RaftState == raft.StateLeader {
		term = status.GetTerm()
	}
	if term == c.term {
		return
	}
	if c.leading {
		out.work = append(out.work, applyWork{follow: true, failedProposals: c.takeProposals()})
	}
	c.term, c.leading, c.lastIndex, c.termStart = term, false, 0, c.ticks
}

// takeProposals removes and returns the proposals of the current term. Those in the log may or may
// not be committed.
func (c *core) takeProposals() []*proposal {
	all := c.inFlight
	c.inFlight = nil
	rest := c.pending[:0:0]
	for _, p := range c.pending {
		if p.term == c.term {
			all = append(all, p)
		} else {
			rest = append(rest, p)
		}
	}
	c.pending = rest
	return all
}

// rejectStale fails proposals of an earlier term.
func (c *core) rejectStale(out *output) {
	if len(c.pending) == 0 || c.leading && c.pending[0].term == c.term {
		return
	}
	out.work = append(out.work, applyWork{failedProposals: c.pending})
	c.pending = nil
}

// emitCommitted passes committed entries to the applier, with the proposals that wait for them.
func (c *core) emitCommitted(m *raftpb.Message, out *output) {
	w := applyWork{responses: m.GetResponses()}
	for _, e := range m.GetEntries() {
		next := committed{entry: e}
		if len(c.inFlight) > 0 && c.inFlight[0].index == e.GetIndex() {
			next.proposal, c.inFlight = c.inFlight[0], c.inFlight[1:]
		}
		if e.GetType() != raftpb.EntryNormal {
			c.applyConfChange(e, out)
			next.config = c.config
		}
		w.entries = append(w.entries, next)
	}
	last := m.GetEntries()[len(m.GetEntries())-1]
	if c.term != 0 && !c.leading && last.GetTerm() == c.term {
		c.leading, c.lastIndex, c.confIndex = true, last.GetIndex(), last.GetIndex()
		w.lead, w.term = true, c.term
	}
	out.work = append(out.work, w)
}

// applyConfChange applies a change of members when it is committed, before the store has applied
// the entries ahead of it: raft only requires the order of the log.
func (c *core) applyConfChange(e *raftpb.Entry, out *output) {
	var change raftpb.ConfChangeI
	next := c.config
	switch e.GetType() {
	case raftpb.EntryConfChange:
		cc := &raftpb.ConfChange{}
		if err := proto.Unmarshal(e.GetData(), cc); err != nil {
			panic(contradiction(fmt.Sprintf("entry %d holds no change of members: %v", e.GetIndex(), err)))
		}
		if next = c.config.apply(cc); next == c.config {
			// Raft expects a call for each change, even if it has no effect.
			cc = &raftpb.ConfChange{Type: raftpb.ConfChangeUpdateNode.Enum(), NodeId: cc.NodeId}
		}
		change = cc
	default:
		cc := &raftpb.ConfChangeV2{}
		if err := proto.Unmarshal(e.GetData(), cc); err != nil {
			panic(contradiction(fmt.Sprintf("entry %d holds no change of members: %v", e.GetIndex(), err)))
		}
		change = cc
	}
	state := c.raw.ApplyConfChange(change)
	c.config, c.confIndex = next.withState(state), e.GetIndex()
	c.onConfigChange(out)
}

// adoptSnapshot takes over the members from the leader's snapshot.
func (c *core) adoptSnapshot(s *raftpb.Snapshot, out *output) {
	parts, err := splitSnapshot(s.GetData())
	if err != nil {
		// Writing the snapshot to disk fails next, and reports the error.
		return
	}
	c.config = newConfiguration(parts.membership, s.GetMetadata().GetConfState())
	c.onConfigChange(out)
}

func (c *core) onConfigChange(out *output) {
	out.config = c.config
	for id := range c.config.members {
		if _, ok := c.lastSeen[id]; !ok {
			c.lastSeen[id] = c.ticks // it has responded to the probe before it was added
		}
	}
	if c.config.removed[c.me] {
		out.removed = true
	}
}

// addRemovalClaim records that another member reports this one as removed. Members that were
// removed themselves, or that were forced into a new cluster, report that wrongly.
func (c *core) addRemovalClaim(from uint64) {
	if len(c.config.members) == 0 || c.leader() == 0 && c.config.members[from] != nil {
		c.removalClaims[from] = true
	}
}

// removedByMajority reports whether this member must assume that it was removed: there is no
// leader, and most others say so. A member without a configuration has nothing to lose and believes
// the first.
func (c *core) removedByMajority() bool {
	if len(c.config.members) == 0 {
		return len(c.removalClaims) > 0
	}
	others := 0
	for id := range c.config.members {
		if id != c.me {
			others++
		}
	}
	return others > 0 && c.leader() == 0 && len(c.removalClaims) > others/2
}

// shutdown returns the work that fails all waiting proposals and reads.
func (c *core) shutdown() applyWork {
	w := applyWork{follow: true, failedProposals: append(c.inFlight, c.pending...), failedReads: c.reads.takeAll(), readErr: ErrStopped}
	c.inFlight, c.pending = nil, nil
	return w
}

func (c *core) leader() uint64 { return c.raw.BasicStatus().Lead }

// active reports whether a member has sent a message within an election timeout.
func (c *core) active(id uint64) bool {
	at, ok := c.lastSeen[id]
	timeout := uint64(c.election) * c.slowdown()
	return id == c.me || ok && c.ticks-at <= timeout
}

// leaderless reports whether there has been no leader for so long that an election must have
// failed.
func (c *core) leaderless() bool {
	return !c.hasLeader() && c.ticks-c.lastLeader > 3*uint64(c.election)
}

// hasLeader reports whether a leader is known. Raft forgets a silent leader only when it starts an election, which a
// member does not do before its log has the entry that adds it.
func (c *core) hasLeader() bool {
	return c.leader() != 0 && (c.config.members[c.me] != nil || c.active(c.leader()))
}

// transferTarget returns the best member to transfer leadership to: active, with a working disk and the
// most complete log. It returns 0 if there is none.
func (c *core) transferTarget() uint64 {
	best, match := uint64(0), uint64(0)
	for id, progress := range c.raw.Status().Progress {
		if id == c.me || !c.active(id) || c.failedDisks[id] || progress.IsLearner {
			continue
		}
		if best == 0 || progress.Match > match || progress.Match == match && id < best {
			best, match = id, progress.Match
		}
	}
	return best
}

// transferLeadership starts a transfer and returns the target, or 0 if there is none.
func (c *core) transferLeadership() uint64 {
	to := c.transferTarget()
	if to != 0 {
		c.raw.TransferLeader(to)
	}
	return to
}
