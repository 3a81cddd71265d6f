package manager

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/audit"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/manager/autoscaler"
	"github.com/skep/skep/internal/swarm/manager/nodeinfo"
	"github.com/skep/skep/internal/swarm/manager/raft"
	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/runoptions"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/rpc"
	"github.com/skep/skep/internal/swarm/transport/rpc/tunnel"
)

// Config configures a [Manager].
type Config struct {
	// Dir is the folder of the raft log.
	Dir string
	// Files stores the keys of the log. Identity is this manager's certificate.
	Files    *ca.Files
	Identity *ca.Identity
	// Subnets returns the subnets that this machine uses; may be nil.
	Subnets func() []netip.Prefix

	// Listen is the address for nodes and other managers, host:port. Advertise is the address that
	// they connect to; if its host is unspecified, they use the source address of this manager's
	// connections.
	Listen, Advertise string
	// ControlSocket is the path of a unix socket for local programs; "" means none.
	ControlSocket string
	// Protocols handle connections of nodes that are not gRPC's; see [rpc.ServerConfig.Others].
	Protocols map[string]func(conn net.Conn, nodeID string)
	// Audit receives the changes that arrive by gRPC; nil for none.
	Audit *audit.Log

	// Founding is set on the first manager of a new swarm. It is ignored if there is a raft log
	// already.
	Founding *Founding
	// Join connects to any manager of the swarm to join. The caller must call done, which closes
	// the connection, and report whether the manager worked. Join is only called while the log does
	// not have the other managers.
	Join func(context.Context) (conn *grpc.ClientConn, done func(good bool), err error)

	// Strategy is the scheduling strategy when this manager leads, unless a service sets another
	// one: "spread", which is the default, or "binpack".
	Strategy string
	// RunOptions says which options of docker run services may have.
	RunOptions runoptions.Policy
	// Volumes are the settings for local volumes when this manager leads.
	Volumes localvolume.Settings

	// VolumeEngines reads and copies the volumes of nodes. If it is nil, volumes are known only from tasks.
	VolumeEngines localvolume.Engines
	// Others returns the resources used by containers outside the swarm; nil means none. Bring
	// copies images to nodes that are in no registry; it may be nil.
	Others scheduler.Others
	Bring  BringFunc
	// Resolve resolves the names of images that could not be resolved when their service was stored; may be nil.
	Resolve ResolveFunc
	// Measure returns the use of a task's container, by which services are scaled. Without it they are not.
	Measure autoscaler.MeasureFunc
	// Locked is called when the unlock key has changed. The node's own key must be replaced then,
	// because it was on disk encrypted with the old one. It may be nil.
	Locked func()

	// Tick is the interval of raft's clock, and ElectionTicks the number of ticks without a
	// heartbeat after which a new leader is elected. 0 means the default.
	Tick          time.Duration
	ElectionTicks int
	Logger        *slog.Logger
}

// Manager is one manager of a swarm. It serves while Run runs.
type Manager struct {
	cfg     Config
	log     *slog.Logger
	store   *store.Store
	raft    raftHandle
	pipe    *rpc.Pipe
	hub     *tunnel.Dialer
	bound   atomic.Pointer[string]  // the address that nodes connect to at the start; nil before listen
	servers atomic.Pointer[servers] // nil before listen
	starts  startTimes

	term atomic.Pointer[context.Context] // of the latest term as the leader; nil before the first

	ready chan struct{} // closed when the cluster object has been replicated
	once  sync.Once     // closes ready
}

// New returns a manager. It opens no files or ports before Run.
func New(cfg Config) *Manager {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	m := &Manager{cfg: cfg, log: cfg.Logger, store: store.New(), pipe: rpc.NewPipe(), ready: make(chan struct{})}
	m.hub = tunnel.NewDialer(m.blocked)
	return m
}

// Errors after which Run must not simply be called again.
var (
	// ErrRemoved is returned by Run when this manager was removed from the raft cluster. Its log is
	// useless then.
	ErrRemoved = raft.ErrRemoved
	// ErrDisk is returned by Run when the log cannot be written. What is on disk is unknown until
	// the log is opened again.
	ErrDisk = raft.ErrDisk
	// ErrInconsistent is returned by Run when the log lacks entries that this manager has
	// acknowledged. Restarting does not help.
	ErrInconsistent = raft.ErrInconsistent
	// ErrManagedByDocker is returned by Run if the managers to join are Docker Engines. It is
	// returned before they have added this manager.
	ErrManagedByDocker = raft.ErrManagedByDocker
)

// joinTimeout includes the leader's probe of this manager and the commit of the new configuration.
const joinTimeout = 20 * time.Second

// Ready returns a channel that is closed when the manager has joined and has received the cluster
// object. There may still be no leader then.
func (m *Manager) Ready() <-chan struct{} { return m.ready }

// Connect returns a client connection to this manager, with the manager's own identity. The caller
// must close it.
func (m *Manager) Connect() (*grpc.ClientConn, error) { return m.pipe.Connect() }

// DialEngine connects to the engine of a node that allows it.
func (m *Manager) DialEngine(ctx context.Context, nodeID string) (net.Conn, error) {
	return m.hub.Dial(ctx, nodeID)
}

// Machines calls update with all nodes, first at once and then after each change, until ctx is
// canceled.
func (m *Manager) Machines(ctx context.Context, update func([]nodeinfo.Node)) {
	nodeinfo.Follow(ctx, m.store, update)
}

// OthersAcceptTasks reports whether another node than this one is up and accepts tasks.
func (m *Manager) OthersAcceptTasks() bool {
	return othersAcceptTasks(m.store.View(), m.cfg.Identity.Subject().NodeID)
}

func othersAcceptTasks(v *store.View, own string) bool {
	for n := range v.Nodes.All() {
		if n.GetId() != own && n.GetStatus().GetState() == swarmv1.NodeStatus_READY &&
			tasks.Availability(n) == swarmv1.NodeSpec_ACTIVE {
			return true
		}
	}
	return false
}

// CatchUp blocks until the store has all changes that were committed before the call.
func (m *Manager) CatchUp(ctx context.Context) error { return m.raft.Barrier(ctx) }

// Members returns the managers of the swarm as this one knows them, by node ID, or nil before it
// has joined.
func (m *Manager) Members() map[string]*swarmv1.ManagerStatus { return m.raft.Managers() }

// Run serves until ctx is canceled, and returns nil then. Otherwise it returns ErrRemoved, ErrDisk,
// ErrInconsistent, or the reason why it could not start.
func (m *Manager) Run(ctx context.Context) error {
	defer m.pipe.Close()
	defer m.hub.Close()
	services := m.services()
	servers, err := m.listen(services)
	if err != nil {
		return err
	}
	member, err := m.openRaft(ctx, services.issuer)
	if err != nil {
		servers.close()
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	// Raft runs until the servers are closed, so that requests in progress can complete.
	working, stop := context.WithCancel(context.WithoutCancel(ctx))
	ended := make(chan error, 1)
	var wg sync.WaitGroup
	wg.Go(func() {
		ended <- member.raft.Run(working)
		stop()
	})
	wg.Go(func() { m.followLeadership(working, member.raft, services) })
	wg.Go(func() {
		panics.Loop(working, "follow the swarm's settings", func(ctx context.Context) {
			m.followCluster(ctx, member.log, servers.ready, services.dispatcher.PeriodChanged)
		})
	})
	wg.Go(func() {
		panics.Loop(working, "enforce revocations", func(ctx context.Context) { m.enforceRevocations(ctx, member.raft, servers.remote) })
	})
	wg.Go(func() { _ = services.networks.Run(working) }) // returns when working is canceled
	select {
	case <-ctx.Done():
		m.transferLeadership()
	case <-working.Done():
	}
	servers.close()
	stop()
	wg.Wait()
	err = <-ended
	if cerr := member.log.Close(); err == nil {
		err = cerr
	}
	return err
}

// transferTimeout limits the delay of a stop if no other manager can take over.
const transferTimeout = time.Second

// transferLeadership makes another manager the leader before this one stops serving, so that the
// swarm doesn't have to wait for an election.
func (m *Manager) transferLeadership() {
	if len(m.raft.Managers()) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), transferTimeout)
	defer cancel()
	if err := m.raft.Transfer(ctx); err != nil {
		m.log.Debug("cannot transfer leadership", "err", err)
	}
}

// Leads reports whether this manager is the leader.
func (m *Manager) Leads() bool {
	_, self, err := m.raft.LeaderConn(context.Background())
	return err == nil && self
}

// LostQuorum reports whether this manager has been without a leader for so long that an election must have failed.
func (m *Manager) LostQuorum() bool {
	n := m.raft.node.Load()
	return n != nil && !n.Status().Quorum
}
