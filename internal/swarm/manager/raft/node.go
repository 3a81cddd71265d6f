package raft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
	"github.com/skep/skep/internal/swarm/manager/raft/transport"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// Config configures a [Node]. Me, Log, Store and Dial are required.
type Config struct {
	// Me is this member, with its current address.
	Me *swarmv1.RaftMember
	// Log persists State and all later changes. The node does not close it.
	Log   Log
	State *raftlog.State // content of Log when it was opened; nil if it was empty
	// Found starts a new cluster with this member alone, if State is empty. A joining member waits
	// for the leader instead.
	Found bool
	// Members are the members in the leader's response to Join: the peers until the log has been
	// received.
	Members []*swarmv1.RaftMember
	// Locate asks any other manager for the address of a member. It is called while neither Members
	// nor the log has it. It may be nil.
	Locate func(ctx context.Context, raftID uint64) (addr string, err error)
	// KnownCertificate reports whether the caller of ctx has a certificate that is not newer than
	// Store. If Store has its node as a worker, it was demoted since. It may be nil.
	KnownCertificate func(ctx context.Context) bool
	Store            *store.Store
	// Dial returns a connection to another manager, like rpc.Dial.
	Dial func(ctx context.Context, addr string) (*grpc.ClientConn, error)

	Tick          time.Duration // 0 means 100 ms. The leader sends a heartbeat every tick.
	ElectionTicks int           // 0 means 10. A new leader is elected one to two times as many ticks after the last heartbeat.
	Logger        *slog.Logger  // nil means slog.Default
}

// Node runs one member of the raft cluster. See the package documentation.
type Node struct {
	cfg       Config
	logger    *slog.Logger
	machine   stateMachine
	core      *core // used only by Run
	disk      *disk
	applier   *applier
	transport *transport.Transport
	memory    *memoryLog

	// events run on the core's goroutine. Messages of other members are limited to maxEvents; the
	// others by their callers, who wait for a result.
	events        *queue[func(*core)]
	runningEvents []func(*core) // events taken from the queue and not yet run; used only by the core's goroutine
	// writes and work are limited by what the leader sends before it receives a response, and by
	// maxApplying.
	writes *queue[*raftpb.Message]
	work   *queue[applierTask]

	addrHints          map[uint64]string // announced addresses; used only by the core's goroutine
	ownAddr            string            // of this member, maybe without a host; used only by the core's goroutine
	ids                atomic.Uint64     // of proposals
	status             atomic.Pointer[coreStatus]
	changed            wake.Broadcast // after each change of the leader, the leadership or the configuration
	leadership         *leadership
	leader             leaderConn
	unverified         senders
	instances          instances
	membersLock        chan struct{} // holds an element while the members are being changed
	snapshots          sync.WaitGroup
	savingSnapshot     atomic.Bool
	writingSince       atomic.Pointer[time.Time] // start of the current disk write; nil if there is none
	diskProbed         atomic.Pointer[time.Time] // of the last successful probe, or of the start
	snapshotIndex      uint64                    // index of the last snapshot on disk; used only by the applier
	bytesSinceSnapshot int                       // bytes of entries applied since then; used only by the applier
	usuallyRetained    retention                 // used only by the applier
	mostRetained       retention                 // used only by the applier
	started            atomic.Bool
}

// maxEvents is how many events may be queued before messages of other members are dropped.
const maxEvents = 16 << 10

// applierTask is work for the applier, or a snapshot to restore.
type applierTask struct {
	applyWork
	restore  *raftpb.Snapshot
	restored chan<- error // buffered
}

// New creates a node and restores the store from the last snapshot. It starts no goroutines.
func New(cfg Config) (*Node, error) {
	if cfg.Store == nil || cfg.Log == nil || cfg.Dial == nil {
		return nil, errors.New("raft: Store, Log and Dial are required")
	}
	return newNode(cfg, storeMachine{cfg.Store})
}

func newNode(cfg Config, m stateMachine) (*Node, error) {
	if cfg.Me.GetRaftId() == 0 || cfg.Me.GetNodeId() == "" {
		return nil, errors.New("raft: a member needs a raft ID and a node ID")
	}
	cfg.Tick = cmp.Or(cfg.Tick, 100*time.Millisecond)
	cfg.ElectionTicks = cmp.Or(cfg.ElectionTicks, defaultElection)
	cfg.Logger = cmp.Or(cfg.Logger, slog.Default())
	n := &Node{
		cfg: cfg, logger: cfg.Logger, machine: m,
		events: newQueue[func(*core)](), writes: newQueue[*raftpb.Message](), work: newQueue[applierTask](),
		addrHints: map[uint64]string{}, leadership: newLeadership(), membersLock: make(chan struct{}, 1),
	}
	// Unique among members and restarts, as the protocol requires.
	n.ids.Store(cfg.Me.GetRaftId()<<48 | uint64(time.Now().UnixMilli())<<8&(1<<48-1))
	n.diskProbed.Store(new(time.Now()))
	start, err := loadState(cfg, m)
	if err != nil {
		return nil, err
	}
	n.memory, n.snapshotIndex = start.memory, start.at.index
	contradiction := recoverContradiction(func() {
		n.core, err = newCore(cfg.Me.GetRaftId(), cfg.ElectionTicks, n.memory, start.at.index, start.at.config, n.logger)
	})
	if err = errors.Join(contradiction, err); err != nil {
		return nil, err
	}
	n.applier = &applier{
		machine: m, log: n.memory, applied: start.at, onLeadership: n.leadership.set,
		proposer: func(term uint64) store.Proposer { return &proposer{n: n, term: term} },
	}
	n.disk = &disk{log: cfg.Log, memory: n.memory, restore: n.restore, term: start.hard.GetTerm(), vote: start.hard.GetVote()}
	n.transport = transport.New(transport.Config{Me: cfg.Me.GetRaftId(), Dial: cfg.Dial, Handler: (*handler)(n), Logger: n.logger})
	n.setOwnAddr(cfg.Me.GetAddr())
	n.publish(false)
	return n, nil
}

// Run takes part in the raft cluster until ctx is canceled, and returns nil then. It returns
// ErrRemoved if this member was removed, ErrDisk, or ErrInconsistent. The log must be opened again
// before another node can use it. Run can be called only once.
func (n *Node) Run(ctx context.Context) error {
	if n.started.Swap(true) {
		return errors.New("raft: a node runs once")
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var ticking, writing, applying, telling, forwarding sync.WaitGroup
	ticks := wake.New()
	ticking.Go(func() { runClock(ctx, n.cfg.Tick, n.awaitProcessor, ticks) })
	writing.Go(func() { n.runDisk(ctx, stop) })
	writing.Go(func() { n.probeDisk(ctx) })
	applying.Go(func() { n.runApplier(stop) })
	telling.Go(n.leadership.run)
	forwarding.Go(func() { n.leader.run(ctx, n) })

	if err := recoverContradiction(func() { n.runCore(ctx, ticks, stop) }); err != nil {
		stop(err)
	}
	ticking.Wait()
	n.events.close()
	n.writes.close()
	writing.Wait()
	left, _ := n.events.take()
	for _, f := range append(n.runningEvents, left...) {
		_ = recoverContradiction(func() { f(n.core) }) // only to complete callers that still wait
	}
	n.work.put(applierTask{applyWork: n.core.shutdown()})
	n.work.close()
	applying.Wait()
	n.leadership.close()
	n.snapshots.Wait()
	n.transport.Close()
	telling.Wait()
	n.publish(true)
	forwarding.Wait()

	cause := context.Cause(ctx)
	if errors.Is(cause, context.Canceled) || errors.Is(cause, context.DeadlineExceeded) {
		return nil
	}
	return cause
}

// runCore is the loop of the core's goroutine.
func (n *Node) runCore(ctx context.Context, ticks wake.Signal, stop context.CancelCauseFunc) {
	n.updatePeers(newConfiguration(&swarmv1.ClusterSnapshot{Members: n.cfg.Members}, nil))
	n.updatePeers(n.core.config)
	n.execute(n.core.collect(), stop)
	for {
		ticked := false
		select {
		case <-ctx.Done():
			// Transfer leadership, so that the others don't have to wait for an election.
			if n.core.term != 0 && n.core.transferLeadership() != 0 {
				n.execute(n.core.collect(), stop)
			}
			return
		case <-ticks:
			n.core.nodes = n.cfg.Store.View().Nodes.Len()
			n.core.hasFailedDisk = n.hasFailedDisk()
			n.core.tick(n.machine.InTakeover())
			n.proposeAddresses()
			n.transferIfDiskHangs()
			ticked = true
		case <-n.events.wake:
		}
		n.runningEvents, _ = n.events.take()
		for len(n.runningEvents) > 0 {
			f := n.runningEvents[0]
			n.runningEvents = n.runningEvents[1:]
			f(n.core)
		}
		n.execute(n.core.collect(), stop)
		if ticked || n.core.changedSince(n.status.Load()) {
			n.publish(false)
		}
	}
}

func (n *Node) send(out output) {
	n.transport.Send(out.messages)
	for _, s := range out.snapshots {
		n.transport.SendSnapshot(s.message, s.data)
	}
}

func (n *Node) execute(out output, stop context.CancelCauseFunc) {
	if out.config != nil {
		n.updatePeers(out.config) // first, as there may already be messages for a new member
	}
	n.send(out)
	n.writes.put(out.writes...)
	for _, w := range out.work {
		n.work.put(applierTask{applyWork: w})
	}
	if out.config != nil && !out.farewell {
		n.transport.Part(func(id uint64) bool { return out.config.removed[id] })
	}
	if out.removed {
		stop(ErrRemoved)
	}
}

// yields is the number of goroutines that a change passes before it reaches the disk. Yielding as
// often gets many more changes into one sync, and costs little compared to it.
// But on a busy manager it means waiting behind all other work: after a yield that took more than
// slowYield, there are none for busyPeriod.
const (
	yields     = 3
	slowYield  = 2 * time.Millisecond
	busyPeriod = time.Second
)

// runDisk persists the core's messages: all that were queued during the last write go into the
// next.
func (n *Node) runDisk(ctx context.Context, stop context.CancelCauseFunc) {
	var busyUntil time.Time
	for range n.writes.wake {
		for i := 0; i < yields && time.Now().After(busyUntil); i++ {
			began := time.Now()
			if runtime.Gosched(); time.Since(began) > slowYield {
				busyUntil = began.Add(busyPeriod)
			}
		}
		batch, open := n.writes.take()
		if len(batch) > 0 && ctx.Err() == nil {
			n.writingSince.Store(new(time.Now()))
			responses, err := n.disk.write(batch)
			n.writingSince.Store(nil)
			if err != nil {
				stop(fmt.Errorf("%w: %w", ErrDisk, err))
			} else {
				n.deliver(responses)
			}
		}
		if !open {
			return
		}
	}
}

// transferIfDiskHangs transfers leadership when a disk write hangs: heartbeats would continue
// without it, but nothing would be committed.
func (n *Node) transferIfDiskHangs() {
	since := n.writingSince.Load()
	limit := time.Duration(n.core.diskTicks()) * n.cfg.Tick
	if since == nil || !n.core.leading || time.Since(*since) < limit {
		return
	}
	if to := n.core.transferLeadership(); to != 0 {
		n.logger.Warn("disk write hangs; transferring leadership to another manager", "raft.id", to)
	}
}

// deliver sends raft's responses, to other members and to this one.
func (n *Node) deliver(responses []*raftpb.Message) {
	others, mine := []*raftpb.Message(nil), responses[:0:0]
	for _, m := range responses {
		if m.GetTo() == n.cfg.Me.GetRaftId() {
			mine = append(mine, m)
		} else {
			others = append(others, m)
		}
	}
	n.transport.Send(others)
	if slices.ContainsFunc(others, hasCommitIndex) {
		n.events.put(func(c *core) { n.transport.Part(func(id uint64) bool { return c.config.removed[id] }) })
	}
	if len(mine) > 0 {
		n.events.put(func(c *core) { c.stepResponses(mine) })
	}
}

// runApplier processes all work, including what is left when the node stops, because callers wait
// for it. After an error it only fails the callers.
func (n *Node) runApplier(stop context.CancelCauseFunc) {
	var failure error
	for range n.work.wake {
		tasks, open := n.work.take()
		for _, t := range tasks {
			if failure != nil {
				n.applier.reject(t.applyWork)
				if t.restore != nil {
					t.restored <- failure
				}
				continue
			}
			if failure = n.process(t, stop); failure != nil {
				stop(failure)
			}
		}
		if !open {
			n.applier.stop()
			return
		}
	}
}

func (n *Node) process(t applierTask, stop context.CancelCauseFunc) error {
	if t.restore != nil {
		err := n.applier.restore(t.restore)
		t.restored <- err
		n.snapshotIndex = max(n.snapshotIndex, n.applier.applied.index)
		return err
	}
	responses, err := n.applier.process(t.applyWork)
	if err != nil {
		return err
	}
	usual := usualRetained
	if at := n.memory.latest.Load(); at != nil && len(at.config.members) == 1 {
		usual = maxRetainedAlone
	}
	var may, must uint64 // entries may be dropped up to one index, and must be up to the other
	for _, c := range t.entries {
		index, size := c.entry.GetIndex(), len(c.entry.GetData())
		n.bytesSinceSnapshot += size
		may = max(may, n.usuallyRetained.add(index, size, usual))
		must = max(must, n.mostRetained.add(index, size, maxRetained))
	}
	if len(responses) > 0 || may > 0 || must > 0 {
		n.events.put(func(c *core) {
			c.stepResponses(responses)
			c.compact(max(must, c.limitToReplicated(may)))
		})
	}
	n.saveSnapshot(stop)
	return nil
}

// restore makes the applier restore a snapshot, after all work queued before it.
func (n *Node) restore(s *raftpb.Snapshot) error {
	restored := make(chan error, 1)
	if !n.work.put(applierTask{restore: s, restored: restored}) {
		return ErrStopped
	}
	return <-restored
}

// initialState is the state that a member starts with.
type initialState struct {
	memory *memoryLog
	at     checkpoint
	hard   *raftpb.HardState
}

func loadState(cfg Config, m stateMachine) (*initialState, error) {
	state := cfg.State
	if state == nil {
		state = &raftlog.State{}
	}
	s := &initialState{hard: state.HardState, at: checkpoint{config: newConfiguration(nil, nil)}}
	entries := state.Entries
	if cfg.Found && len(entries) == 0 && raft.IsEmptySnap(state.Snapshot) {
		entry, err := bootstrapEntry(cfg.Me)
		if err != nil {
			return nil, err
		}
		entries = []*raftpb.Entry{entry}
		s.hard = &raftpb.HardState{Term: new(uint64(1)), Vote: new(uint64(0)), Commit: new(uint64(1))}
		if err := cfg.Log.Save(s.hard, entries, true); err != nil {
			return nil, fmt.Errorf("write the first entry of the raft log: %w", err)
		}
	}
	if !raft.IsEmptySnap(state.Snapshot) {
		parts, err := splitSnapshot(state.Snapshot.GetData())
		if err == nil {
			err = m.Restore(parts.reader())
		}
		if err != nil {
			return nil, fmt.Errorf("restore the snapshot of the raft log: %w", err)
		}
		meta := state.Snapshot.GetMetadata()
		s.at = checkpoint{index: meta.GetIndex(), term: meta.GetTerm(), config: newConfiguration(parts.membership, meta.GetConfState())}
	}
	var err error
	s.memory, err = newMemoryLog(s.hard, state.Snapshot.GetMetadata(), entries)
	if err != nil {
		return nil, fmt.Errorf("read the raft log: %w", err)
	}
	if s.at.index > 0 {
		at := s.at
		s.memory.latest.Store(&checkpoint{index: at.index, term: at.term, config: at.config, store: m.Snapshot()})
	}
	return s, nil
}

// bootstrapEntry returns the first entry of a new cluster, which adds its first member, like
// SwarmKit's.
func bootstrapEntry(me *swarmv1.RaftMember) (*raftpb.Entry, error) {
	data, err := encodeConfChange(raftpb.ConfChangeAddNode, me)
	if err != nil {
		return nil, err
	}
	return &raftpb.Entry{Type: raftpb.EntryConfChange.Enum(), Term: new(uint64(1)), Index: new(uint64(1)), Data: data}, nil
}

func encodeConfChange(kind raftpb.ConfChangeType, m *swarmv1.RaftMember) ([]byte, error) {
	change := &raftpb.ConfChange{Type: kind.Enum(), NodeId: new(m.GetRaftId())}
	if kind != raftpb.ConfChangeRemoveNode {
		member, err := proto.Marshal(&swarmv1.RaftMember{RaftId: m.GetRaftId(), NodeId: m.GetNodeId(), Addr: m.GetAddr()})
		if err != nil {
			return nil, err
		}
		change.Context = member
	}
	return proto.Marshal(change)
}

// storeMachine implements stateMachine with a store.
type storeMachine struct{ *store.Store }

func (s storeMachine) Snapshot() view { return s.Store.Snapshot() }

func (s storeMachine) InTakeover() bool { return s.View().InTakeover() }

// Settings returns the cluster's raft settings, or nil if there is no cluster object yet.
func (s storeMachine) Settings() *swarmv1.RaftConfig {
	return s.View().Cluster().GetSpec().GetRaft()
}
