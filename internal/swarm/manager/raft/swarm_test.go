package raft

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/raftkeys"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// testTimeout ends tests that hang; it is much longer than they usually take.
const testTimeout = 2 * time.Minute

// memoryDisk is a log in memory that survives restarts of its member.
type memoryDisk struct {
	mu       sync.Mutex
	hard     *raftpb.HardState
	snapshot *raftpb.Snapshot
	entries  []*raftpb.Entry
	failure  error
	received int    // snapshots from the leader
	sync     func() // called for each sync
	syncs    int
}

var _ Log = (*memoryDisk)(nil)

func (d *memoryDisk) Save(hs *raftpb.HardState, entries []*raftpb.Entry, sync bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failure != nil {
		return d.failure
	}
	if hs != nil {
		d.hard = hs
	}
	for _, e := range entries {
		for n := len(d.entries); n > 0 && d.entries[n-1].GetIndex() >= e.GetIndex(); n-- {
			d.entries = d.entries[: n-1 : n-1]
		}
		if e.GetIndex() > d.snapshot.GetMetadata().GetIndex() {
			d.entries = append(d.entries, e)
		}
	}
	if sync {
		d.syncs++
		if d.sync != nil {
			d.sync()
		}
	}
	return nil
}

func (d *memoryDisk) SaveSnapshot(s *raftpb.Snapshot) error {
	d.mu.Lock()
	d.received++
	d.mu.Unlock()
	return d.keep(s)
}

func (d *memoryDisk) keep(s *raftpb.Snapshot) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failure != nil || s.GetMetadata().GetIndex() <= d.snapshot.GetMetadata().GetIndex() {
		return d.failure
	}
	d.snapshot = s
	d.entries = slices.DeleteFunc(slices.Clone(d.entries), func(e *raftpb.Entry) bool { return e.GetIndex() <= s.GetMetadata().GetIndex() })
	return nil
}

func (*memoryDisk) KeepAfter(uint64) {}

func (d *memoryDisk) Probe() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.failure
}

func (d *memoryDisk) WriteSnapshot(meta *raftpb.SnapshotMetadata, write func(io.Writer) error) error {
	var data snapshotBuffer
	if err := write(&data); err != nil {
		return err
	}
	return d.keep(&raftpb.Snapshot{Metadata: meta, Data: data})
}

type snapshotBuffer []byte

func (s *snapshotBuffer) Write(b []byte) (int, error) {
	*s = append(*s, b...)
	return len(b), nil
}

func (d *memoryDisk) state() *raftlog.State {
	d.mu.Lock()
	defer d.mu.Unlock()
	hard := d.hard
	if at := d.snapshot.GetMetadata().GetIndex(); hard.GetCommit() < at { // as in a real log
		hard = &raftpb.HardState{Term: new(hard.GetTerm()), Vote: new(hard.GetVote()), Commit: new(at)}
	}
	return &raftlog.State{HardState: hard, Snapshot: d.snapshot, Entries: slices.Clone(d.entries)}
}

// hang blocks all syncs until goOn is closed.
func (d *memoryDisk) hang(goOn <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.sync = func() { <-goOn }
}

func (d *memoryDisk) fail(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failure = err
}

// swarm is a number of managers on the loopback interface.
type swarm struct {
	t       testing.TB
	tick    time.Duration
	onDisk  bool // use a real raftlog
	members []*member
}

// member is a manager that can be stopped and restarted.
type member struct {
	t      testing.TB
	name   string
	addr   string
	disk   *memoryDisk
	real   *raftlog.Config // a real log, instead of disk
	log    io.Closer       // the real log, while it is open
	store  *store.Store
	node   *Node
	server Server
	grpc   *grpc.Server
	stop   context.CancelFunc
	done   chan error // result of Run
	config Config
}

func newSwarm(t testing.TB) *swarm { return &swarm{t: t, tick: 30 * time.Millisecond} }

const callerKey = "test-node"

// serve listens on addr. It trusts the node ID that callers send.
func (m *member) serve(addr string) {
	m.t.Helper()
	l, err := net.Listen("tcp", addr)
	if err != nil {
		m.t.Fatal(err)
	}
	m.addr = l.Addr().String()
	identify := func(ctx context.Context) context.Context {
		c := rpc.Caller{Role: swarmv1.NodeRole_MANAGER}
		if md, _ := metadata.FromIncomingContext(ctx); len(md[callerKey]) > 0 {
			c.NodeID = md[callerKey][0]
		}
		if p, ok := peer.FromContext(ctx); ok {
			c.Addr = p.Addr.String()
		}
		return rpc.WithCaller(ctx, c)
	}
	m.grpc = grpc.NewServer(
		grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, h grpc.UnaryHandler) (any, error) {
			return h(identify(ctx), req)
		}),
		grpc.StreamInterceptor(func(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, h grpc.StreamHandler) error {
			return h(srv, identified{s, identify(s.Context())})
		}),
	)
	health := rpc.NewHealth()
	health.Set(rpc.HealthRaft, true)
	swarmv1.RegisterHealthServer(m.grpc, health)
	m.server.Register(m.grpc)
	go m.grpc.Serve(l)
}

type identified struct {
	grpc.ServerStream
	ctx context.Context
}

func (s identified) Context() context.Context { return s.ctx }

func (m *member) dial(_ context.Context, addr string) (*grpc.ClientConn, error) {
	as := func(ctx context.Context) context.Context {
		return metadata.AppendToOutgoingContext(ctx, callerKey, m.name)
	}
	return grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			return call(as(ctx), method, req, reply, cc, opts...)
		}),
		grpc.WithStreamInterceptor(func(ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, call grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			return call(as(ctx), d, cc, method, opts...)
		}))
}

// start runs the member with its disk.
func (m *member) start(cfg Config) {
	m.t.Helper()
	m.store = store.New()
	cfg.Me.Addr = m.addr
	cfg.Log, cfg.State, cfg.Store, cfg.Dial = m.disk, m.disk.state(), m.store, m.dial
	var err error
	if m.real != nil {
		cfg.Log, cfg.State = m.open(cfg.Me)
	}
	m.config = cfg
	if m.node, err = New(cfg); err != nil {
		m.t.Fatal(err)
	}
	m.server.Attach(m.node)
	ctx, stop := context.WithCancel(context.Background())
	m.stop, m.done = stop, make(chan error, 1)
	node, done := m.node, m.done
	go func() { done <- node.Run(ctx) }()
}

func (m *member) open(me *swarmv1.RaftMember) (*raftlog.Log, *raftlog.State) {
	m.t.Helper()
	var l *raftlog.Log
	var state *raftlog.State
	var err error
	if m.log != nil {
		err = m.log.Close()
	}
	if raftlog.Exists(m.real.Dir) {
		l, state, err = raftlog.Open(*m.real)
	} else if err == nil {
		l, err = raftlog.Create(*m.real, me)
	}
	if err != nil {
		m.t.Fatal(err)
	}
	m.log = l
	return l, state
}

// keys is a raftkeys.KeyStore in memory.
type keys struct{ raftkeys.Keys }

func (k *keys) SetKeys(next raftkeys.Keys) error {
	k.Keys = next
	return nil
}

type keyStore struct{ *keys }

func (k keyStore) Keys() (raftkeys.Keys, error) { return k.keys.Keys, nil }

// halt shuts the member down.
func (m *member) halt() error {
	m.t.Helper()
	m.stop()
	return m.ended()
}

// ended waits until the member has stopped.
func (m *member) ended() error {
	m.t.Helper()
	select {
	case err := <-m.done:
		m.done <- err // for the next call
		return err
	case <-time.After(testTimeout):
		m.t.Fatal("timed out waiting for a member to stop")
		return nil
	}
}

func (m *member) restart() {
	m.t.Helper()
	cfg := m.config
	cfg.Found, cfg.Members = false, nil
	m.start(cfg)
}

// add starts another manager. The first one creates the swarm, the others join it.
func (s *swarm) add() *member {
	s.t.Helper()
	m := &member{t: s.t, name: fmt.Sprintf("node%d", len(s.members)+1), disk: &memoryDisk{}}
	if s.onDisk {
		m.real = &raftlog.Config{Dir: s.t.TempDir(), Keys: keyStore{&keys{}}, Logger: slog.New(slog.DiscardHandler)}
	}
	m.serve("127.0.0.1:0")
	if len(s.members) > 0 {
		s.admit(m)
	} else {
		m.start(Config{Me: &swarmv1.RaftMember{RaftId: 1, NodeId: m.name}, Found: true, Tick: s.tick, Logger: m.logger()})
	}
	s.members = append(s.members, m)
	s.t.Cleanup(func() {
		m.halt()
		m.grpc.Stop()
		if m.log != nil {
			m.log.Close()
		}
	})
	return m
}

func (m *member) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(testLog{m.t, m.name}, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// admit joins a member without a log, and starts it.
func (s *swarm) admit(m *member) {
	s.t.Helper()
	resp := s.join(m)
	m.start(Config{Me: &swarmv1.RaftMember{RaftId: resp.GetRaftId(), NodeId: m.name}, Members: resp.GetMembers(), Tick: s.tick, Logger: m.logger()})
}

func (s *swarm) join(m *member) *swarmv1.JoinResponse {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	for {
		leader := s.leader()
		conn, err := m.dial(ctx, leader.addr)
		if err != nil {
			s.t.Fatal(err)
		}
		resp, err := swarmv1.NewRaftMembershipClient(conn).Join(ctx, &swarmv1.JoinRequest{Addr: m.addr})
		conn.Close()
		if err == nil {
			return resp
		}
		if ctx.Err() != nil {
			s.t.Fatalf("cannot join: %v", err)
		}
	}
}

// remove asks the current leader to remove a member. On a slow machine, the leader may change and
// members may seem unreachable at any time.
func (s *swarm) remove(id uint64) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	for {
		err := s.leader().node.Remove(ctx, id)
		switch {
		case err == nil:
			return
		case ctx.Err() != nil, !isTemporary(err):
			s.t.Fatalf("remove %x: %v", id, err)
		}
	}
}

func isTemporary(err error) bool {
	for _, e := range []error{ErrNotLeader, ErrNoLeader, ErrUnsettled, ErrWouldLoseQuorum, ErrNoSuccessor, ErrStopped} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// leader waits until one of the members leads.
func (s *swarm) leader() *member {
	s.t.Helper()
	deadline := time.After(testTimeout)
	for {
		changed := make(chan struct{}, len(s.members))
		ctx, cancel := context.WithCancel(context.Background())
		for _, m := range s.members {
			next := m.node.Changed()
			if m.node.Status().Leading {
				cancel()
				return m
			}
			go func() {
				select {
				case <-next:
					changed <- struct{}{}
				case <-ctx.Done():
				}
			}()
		}
		select {
		case <-changed:
		case <-deadline:
			cancel()
			s.t.Fatal("no member leads")
		}
		cancel()
	}
}

// write stores a secret.
func (s *swarm) write(id string) {
	s.t.Helper()
	s.store(secret(id))
}

// store creates an object on the current leader.
func (s *swarm) store(o store.Object) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	for {
		err := s.leader().store.Update(ctx, func(tx *store.Tx) error { return tx.Create(proto.Clone(o).(store.Object)) })
		if err == nil || errors.Is(err, store.ErrExist) {
			return
		}
		if !errors.Is(err, store.ErrNotLeader) && !errors.Is(err, store.ErrLeadershipLost) {
			s.t.Fatal(err)
		}
	}
}

// snapshotEvery sets the snapshot interval, in entries.
func (s *swarm) snapshotEvery(n uint64) {
	s.t.Helper()
	s.store(&swarmv1.Cluster{Id: "cluster", Spec: &swarmv1.ClusterSpec{
		Annotations: &swarmv1.Annotations{Name: "default"},
		Raft:        &swarmv1.RaftConfig{SnapshotInterval: n, LogEntriesForSlowFollowers: 1},
	}})
}

func secret(id string) *swarmv1.Secret {
	return &swarmv1.Secret{Id: id, Spec: &swarmv1.SecretSpec{Annotations: &swarmv1.Annotations{Name: id}}}
}

func put(ctx context.Context, s *store.Store, id string) error {
	return s.Update(ctx, func(tx *store.Tx) error { return tx.Create(secret(id)) })
}

// awaitEqualStores waits until the given members have the same store.
func (s *swarm) awaitEqualStores(members ...*member) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	var want [32]byte
	for i, m := range members {
		err := m.node.Barrier(ctx)
		for errors.Is(err, ErrNoLeader) && ctx.Err() == nil { // elections may fail on a slow machine
			err = m.node.Barrier(ctx)
		}
		if err != nil {
			s.t.Fatalf("%s: %v", m.name, err)
		}
		if hash := m.store.View().Hash(); i == 0 {
			want = hash
		} else if hash != want {
			s.t.Fatalf("the store of %s differs from that of %s", m.name, members[0].name)
		}
	}
}

type testLog struct {
	t    testing.TB
	name string
}

func (l testLog) Write(b []byte) (int, error) {
	if testing.Verbose() {
		fmt.Printf("%s: %s", l.name, b)
	}
	return len(b), nil
}
