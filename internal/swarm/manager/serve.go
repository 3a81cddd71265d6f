package manager

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"sync"
	"time"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/lastseen"
	"github.com/skep/skep/internal/swarm/manager/allocator"
	"github.com/skep/skep/internal/swarm/manager/control"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/manager/dispatcher"
	"github.com/skep/skep/internal/swarm/manager/issuer"
	"github.com/skep/skep/internal/swarm/manager/logbroker"
	"github.com/skep/skep/internal/swarm/manager/networkdb"
	"github.com/skep/skep/internal/swarm/manager/oneoffcontroller"
	"github.com/skep/skep/internal/swarm/manager/readapi"
	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/manager/volumes/loops/precheck"
	"github.com/skep/skep/internal/swarm/manager/volumes/volumeapi"
	"github.com/skep/skep/internal/swarm/manager/watchapi"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/rpc"
	"github.com/skep/skep/internal/swarm/transport/rpc/tunnel"
)

// services are the gRPC services of a manager. Requests that only the leader can answer are
// forwarded by package rpc before they get here.
type services struct {
	issuer     *issuer.Issuer
	dispatcher *dispatcher.Dispatcher
	control    *control.Server
	watch      *watchapi.Server
	allocator  *allocator.Allocator
	logs       *logbroker.Broker
	networks   *networkdb.Server
	oneOffs    *oneoffcontroller.Controller
	// leasesAsked is failovercontroller.Controller.Asked, and standbysConfirmed is standbycontroller.Controller.Confirmed.
	leasesAsked, standbysConfirmed lastseen.Table
}

func (m *Manager) services() *services {
	return &services{
		issuer: issuer.New(issuer.Config{Store: m.store, Identity: m.cfg.Identity, Logger: m.log}),
		dispatcher: dispatcher.New(dispatcher.Config{
			Store: m.store, Members: m.raft.peers, Leader: &m.raft, NodeID: m.cfg.Identity.Subject().NodeID, Started: m.starts.add, Logger: m.log,
			Predecessor: m.raft.predecessor,
		}),
		control: control.New(control.Config{
			Store: m.store, Raft: &m.raft, NewToken: ca.NewToken, RunOptions: m.cfg.RunOptions, Volumes: m.cfg.Volumes, Logger: m.log,
			NextRoot: func(ctx context.Context, c *swarmv1.Cluster, spec *swarmv1.ClusterSpec) (*swarmv1.RootCA, error) {
				return issuer.NextRoot(ctx, c, spec, m.cfg.Identity)
			},
		}),
		oneOffs:   oneoffcontroller.New(m.store, validateOneOff),
		watch:     watchapi.New(m.store),
		allocator: allocator.New(allocator.Config{Store: m.store, Subnets: m.cfg.Subnets, Logger: m.log}),
		logs:      logbroker.New(logbroker.Config{Store: m.store, Logger: m.log}),
		networks:  networkdb.New(networkdb.Config{Store: m.store, HasLeader: m.hasLeader, CatchUp: m.CatchUp, Logger: m.log}),
	}
}

// dataChecker returns the checks of the operations that replace data.
func (m *Manager) dataChecker(s *services) precheck.Checker {
	return precheck.Checker{Store: m.store, Engines: m.cfg.VolumeEngines, Scheduler: m.previews(), Services: s.control, Settings: m.cfg.Volumes}
}

// previews returns a scheduler that does not run, and only answers questions.
func (m *Manager) previews() *scheduler.Scheduler {
	return scheduler.New(scheduler.Config{
		Others: m.cfg.Others, Images: m.cfg.VolumeEngines, Managers: m.Members, Strategy: m.cfg.Strategy, Volumes: m.cfg.Volumes,
	})
}

func validateOneOff(job *swarmv1.Service) error {
	return cmp.Or(validate.Service(job.GetSpec()), validate.Size(nil, job))
}

// servers are the gRPC servers of a manager: remote for nodes and other managers, local for
// programs on this machine and for this process.
type servers struct {
	remote, local *rpc.Server
	ready         *rpc.Health // of the local server
	serving       sync.WaitGroup

	mu     sync.Mutex   // guards the fields below; serving grows only while closed is false
	nodes  net.Listener // of the remote server
	listen string       // the configured address of nodes
	closed bool
	// temporary is a second listener of the remote server, or nil.
	temporary *temporaryListener
}

// listen starts all servers, or none. Requests block until their service is ready.
func (m *Manager) listen(s *services) (*servers, error) {
	tcp, err := listenTCP(m.cfg.Listen)
	if err != nil {
		return nil, fmt.Errorf("listen for nodes: %w; choose another address with --listen-addr, or stop what uses this one", err)
	}
	var socket net.Listener
	if m.cfg.ControlSocket != "" {
		if socket, err = listenControl(m.cfg.ControlSocket); err != nil {
			tcp.Close()
			return nil, err
		}
	}
	m.bound.Store(new(tcp.Addr().String()))
	cfg := rpc.ServerConfig{
		Identity: m.cfg.Identity, Leader: &m.raft, Audit: m.cfg.Audit, Logger: m.log,
		Blocked: m.blocked, Demoted: m.demoted, Superseded: func(p *ca.Peer) bool { return m.superseded(s.issuer, p) },
	}
	d := &servers{local: rpc.NewLocalServer(cfg), ready: rpc.NewHealth(), nodes: tcp, listen: m.cfg.Listen}
	cfg.Others = map[string]func(net.Conn, string){tunnel.Protocol: m.hub.HandleConn}
	maps.Copy(cfg.Others, m.cfg.Protocols)
	d.remote = rpc.NewServer(cfg)
	taskImages := &images{
		store: m.store, catchUp: m.CatchUp, copyImage: m.cfg.Bring, resolve: m.cfg.Resolve, log: m.log,
	}
	ownVolumes := &nodeVolumes{store: m.store, catchUp: m.CatchUp, leads: m.raft.leads, asked: &s.leasesAsked}
	volumes := volumeapi.New(m.dataChecker(s), m.cfg.Others)
	volumes.Confirmed = &s.standbysConfirmed
	reading := readapi.New(m.store, m.Connect)
	for _, server := range []*rpc.Server{d.remote, d.local} {
		swarmv1.RegisterCAServer(server, s.issuer)
		swarmv1.RegisterNodeCAServer(server, s.issuer)
		swarmv1.RegisterDispatcherServer(server, s.dispatcher)
		skepv1.RegisterHeartbeatsServer(server, s.dispatcher)
		skepv1.RegisterStatusesServer(server, s.dispatcher)
		swarmv1.RegisterControlServer(server, s.control)
		swarmv1.RegisterWatchServer(server, s.watch)
		swarmv1.RegisterResourceAllocatorServer(server, s.allocator)
		swarmv1.RegisterLogBrokerServer(server, s.logs)
		swarmv1.RegisterLogsServer(server, s.logs)
		skepv1.RegisterImagesServer(server, taskImages)
		skepv1.RegisterVolumesServer(server, volumes)
		skepv1.RegisterOneOffsServer(server, s.oneOffs)
		skepv1.RegisterNodeVolumesServer(server, ownVolumes)
		skepv1.RegisterReadingServer(server, reading)
		skepv1.RegisterNetworksServer(server, s.networks)
		skepv1.RegisterAttachmentsServer(server, allocator.Attachments{Allocator: s.allocator})
		m.raft.server.Register(server)
	}
	answers := rpc.NewHealth()
	answers.Set("Raft", true) // the leader checks this before it adds this manager
	swarmv1.RegisterHealthServer(d.remote, answers)
	d.ready.Set("ControlAPI", false)
	swarmv1.RegisterHealthServer(d.local, d.ready)
	skepv1.RegisterBackupServer(d.local, backupService{manager: m})

	d.serve(d.remote, tcp)
	d.serve(d.local, m.pipe)
	if socket != nil {
		d.serve(d.local, socket)
	}
	m.servers.Store(d)
	m.log.Info("manager is listening", "address", tcp.Addr().String(), "control", m.cfg.ControlSocket)
	return d, nil
}

// serve serves connections of l until l or the servers are closed.
func (d *servers) serve(server *rpc.Server, l net.Listener) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		l.Close()
		return
	}
	d.serving.Go(func() { _ = server.Serve(l) }) // returns after close; its error has no further information
}

// shutdownTimeout is how long calls may take to complete when a manager stops. Agents' sessions
// never end by themselves.
const shutdownTimeout = 500 * time.Millisecond

// close stops the servers, and returns when all calls have ended.
func (d *servers) close() {
	d.mu.Lock()
	d.closed = true
	d.mu.Unlock()
	d.closeTemporary()
	var closing sync.WaitGroup
	for _, server := range []*rpc.Server{d.remote, d.local} {
		closing.Go(func() {
			late := time.AfterFunc(shutdownTimeout, server.Stop)
			defer late.Stop()
			server.GracefulStop()
		})
	}
	closing.Wait()
	d.serving.Wait()
}

// maxSocketPath is the limit of the operating system, in bytes.
const maxSocketPath = 107

// listenControl listens on the control socket, and replaces a stale one.
func listenControl(path string) (net.Listener, error) {
	if len(path) > maxSocketPath {
		return nil, fmt.Errorf("the path of the control socket has %d bytes, of which the system takes %d: choose a shorter one with --control-socket", len(path), maxSocketPath)
	}
	if conn, err := net.Dial("unix", path); err == nil {
		conn.Close()
		return nil, fmt.Errorf("another program serves the control socket %s: choose another one with --control-socket", path)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("remove the old control socket: %w", err)
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("open the control socket: %w", err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		l.Close()
		return nil, fmt.Errorf("open the control socket: %w", err)
	}
	return l, nil
}

// hasLeader reports whether this manager knows a leader, and so receives new state.
func (m *Manager) hasLeader() bool {
	_, _, err := m.raft.LeaderConn(context.Background())
	return err == nil
}

// advertised returns the advertised address, with the actual port if that was chosen by the system.
func (m *Manager) advertised() string {
	host, port, err := net.SplitHostPort(m.cfg.Advertise)
	if err != nil || port != "0" {
		return m.cfg.Advertise
	}
	if bound := m.bound.Load(); bound != nil {
		_, port, _ = net.SplitHostPort(*bound)
	}
	return net.JoinHostPort(cmp.Or(host, "0.0.0.0"), port)
}
