package node

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/agent"
	"github.com/skep/skep/internal/swarm/manager"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/ca/enroll"
	"github.com/skep/skep/internal/swarm/transport/rpc"
	"github.com/skep/skep/internal/swarm/transport/rpc/remotes"
)

// membership is a node's participation in one swarm: an agent, certificate renewal, and a manager
// while the certificate has that role. Its goroutines move the node from one [state] to the next.
type membership struct {
	node  *Node
	log   *slog.Logger
	files *ca.Files

	cancel context.CancelFunc
	done   chan struct{} // closed when all goroutines have ended
	ready  chan struct{} // closed at the move to active

	// Set once the node has a certificate.
	renewer *enroll.Renewer
	remotes *remotes.Remotes

	agent          atomic.Pointer[agent.Agent] // nil before it runs
	conns          managerConns
	managerChanged wake.Signal   // wakes the manager loop
	addressChanged wake.Signal   // restarts the manager
	incoming       chan incoming // announcements that wait for a handler
	clones         cloneReports
	refuse         context.CancelCauseFunc // ends the participation of a clone; set before the goroutines start

	savingAddresses sync.Mutex // serializes changes of the settings that no operation makes
	port            sync.Mutex // held by the owner of the listen address: the manager, or listenWhileLost

	// Guarded by node.mu.
	settings    *settings         // as on disk; immutable
	founding    *manager.Founding // set only while the node creates a swarm
	identity    *ca.Identity      // nil before the node has a certificate
	manager     *manager.Manager  // nil while none serves requests
	client      *grpc.ClientConn  // connected to manager
	userWaiting bool              // a request waits for the move to active, and gets the error instead of a retry
	removed     bool              // the manager was removed from the quorum, and not promoted since
	managerErr  error             // why the manager has stopped, if its log is the cause
	skipOwn     bool              // the last connection to the own manager failed: try another one next
	contactLost bool              // a connection to a manager has failed since the last session message
	portTaken   bool              // the manager has the listen address, or waits for it
}

// start starts a membership and makes it the node's current one.
func (n *Node) start(set *settings, files *ca.Files, identity *ca.Identity, found *manager.Founding) *membership {
	ctx, cancel := context.WithCancel(n.runCtx)
	m := &membership{
		node: n, log: n.log, files: files, founding: found, cancel: cancel,
		done: make(chan struct{}), ready: make(chan struct{}), managerChanged: wake.New(),
		addressChanged: wake.New(), incoming: make(chan incoming, maxAnnouncing),
		settings: set, identity: identity, userWaiting: isClosed(n.loaded),
	}
	first := registering
	if identity == nil {
		first = enrolling
	}
	n.cfg.Findings.Replace(leaveSource)
	n.mu.Lock()
	n.member, n.settings = m, set
	n.moveTo(first, nil)
	n.mu.Unlock()
	go func() {
		defer close(m.done)
		defer cancel()
		m.run(ctx)
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.err != nil {
			n.moveTo(failed, n.err) // the attempt is not repeated any more
		}
	}()
	return m
}

// stopMembership ends the goroutines of the membership, if there is one. The node stays a member of
// the swarm.
func (n *Node) stopMembership() {
	if m := n.membership(); m != nil {
		m.cancel()
		<-m.done
	}
}

func (m *membership) run(ctx context.Context) {
	identity := m.identity
	if identity == nil {
		var err error
		if identity, err = m.enrol(ctx); err != nil {
			m.node.fail(err)
			return
		}
	}
	peers, err := m.node.folder.remotes()
	if err != nil {
		m.log.Warn("cannot read the list of known managers", "err", err)
	}
	m.node.mu.Lock()
	m.remotes = remotes.New(peers...)
	m.renewer = enroll.NewRenewer(enroll.Config{Identity: identity, Files: m.files, Connect: m.connect, Logger: m.log})
	m.node.mu.Unlock()
	if m.node.folder.isClone() || m.participate(ctx, identity) {
		m.standDown(ctx)
	}
}

// participate runs the node's components until ctx is done, or the machine is refused as a clone.
func (m *membership) participate(ctx context.Context, identity *ca.Identity) (refused bool) {
	ctx, m.refuse = context.WithCancelCause(ctx)
	defer m.refuse(nil)
	taskDir := m.node.cfg.Dir
	if m.node.cfg.Ephemeral {
		taskDir = ""
	}
	worker := agent.New(agent.Config{
		Connect: m.connect, Race: m.race, Describe: m.describeNode, Messages: m.onSessionMessage,
		Executor: m.node.components.Executor, Replaceable: m.isReplaceable, Dir: taskDir, Logger: m.log,
		Instance: m.node.instance, Outage: m.reportOutage, DescriptionChanged: m.node.components.DescriptionChanged,
		Halted: m.node.halted(),
	})
	m.agent.Store(worker)

	var wg sync.WaitGroup
	renew := func(ctx context.Context) error {
		return panics.Retry(ctx, panics.Work{Name: "renew the certificate"}, m.renewer.Run)
	}
	for what, run := range map[string]func(context.Context) error{"agent": worker.Run, "renewal of the certificate": renew} {
		wg.Go(func() {
			err := run(ctx)
			if errors.Is(err, agent.ErrClone) {
				m.refuse(err)
			}
			if err != nil && ctx.Err() == nil {
				m.log.Error("component stopped", "part", what, "err", err)
				m.node.fail(err)
			}
		})
	}
	wg.Go(func() { panics.Loop(ctx, "save the known managers", m.persistRemotes) })
	changed := identity.Changed()
	wg.Go(func() {
		for {
			select {
			case <-changed:
				changed = identity.Changed()
				worker.Refresh()
				m.conns.keepVerified()
			case <-ctx.Done():
				return
			}
		}
	})
	wg.Go(func() { m.serveEngine(ctx) })
	wg.Go(func() { m.followNetworks(ctx) })
	wg.Go(func() { m.manage(ctx) }) // it runs Raft, so a panic ends the process
	wg.Go(func() { panics.Loop(ctx, "receive announcements", m.receiveAnnouncements) })
	if !m.node.cfg.Ephemeral {
		wg.Go(func() {
			panics.Loop(ctx, "watch the machine's addresses", func(ctx context.Context) { m.watchAddresses(ctx, worker.Refresh) })
		})
		wg.Go(func() { panics.Loop(ctx, "listen for managers that have moved", m.listenWhileLost) })
	}
	wg.Wait()
	return wasRefused(ctx)
}

// enrolRetryDelay is the delay between attempts to get a certificate in the background.
const enrolRetryDelay = 5 * time.Second

// enrol gets the first certificate. While a user waits for the join, an error is returned; in the
// background it retries until the node leaves.
func (m *membership) enrol(ctx context.Context) (*ca.Identity, error) {
	order := m.settings.Join
	for {
		joined, err := enroll.Join(ctx, order.Remotes, order.Token, order.Availability)
		if err == nil {
			return m.saveCertificate(joined)
		}
		if m.isUserWaiting() || ctx.Err() != nil {
			return nil, err
		}
		m.node.setRetryError(err)
		if err := backoff.Sleep(ctx, enrolRetryDelay); err != nil {
			return nil, err
		}
	}
}

// saveCertificate saves the certificate and then removes the join token, which is needed as long as
// there is no certificate.
func (m *membership) saveCertificate(joined *enroll.Joined) (*ca.Identity, error) {
	var peers []*swarmv1.Peer
	for _, addr := range m.settings.Join.Remotes {
		peers = append(peers, &swarmv1.Peer{Addr: addr})
	}
	if err := m.node.folder.saveRemotes(peers); err != nil {
		return nil, err
	}
	if err := m.files.Save(joined.Chain, joined.Key, joined.Roots); err != nil {
		return nil, err
	}
	identity, err := m.files.Load(nil)
	if err != nil {
		return nil, err
	}
	set, err := m.node.folder.saveStep(m.settings, member)
	if err != nil {
		return nil, err
	}
	m.node.mu.Lock()
	m.identity = identity
	m.node.moveTo(registering, nil)
	m.node.mu.Unlock()
	m.setSettings(set)
	return identity, nil
}

// connect returns a connection to a manager, preferring one that has just reached the leader, and then
// this node's own.
func (m *membership) connect(ctx context.Context) (*grpc.ClientConn, func(good bool), error) {
	for {
		changed := m.node.Changed()
		m.node.mu.Lock()
		if m.remotes == nil { // the node has no certificate yet
			m.node.mu.Unlock()
			return nil, nil, remotes.ErrNone
		}
		own, role := m.manager, m.identity.Subject().Role
		if preferred := m.remotes.Preferred(); preferred != nil {
			m.node.mu.Unlock()
			return m.connectTo(preferred)
		}
		if m.skipOwn && len(m.remotes.List()) > 1 {
			own, m.skipOwn = nil, false
		}
		m.node.mu.Unlock()
		if own != nil {
			return m.connectOwn(own)
		}
		peer, err := m.remotes.Select(m.identity.Subject().NodeID)
		if err == nil {
			return m.connectTo(peer)
		}
		if role != swarmv1.NodeRole_MANAGER {
			return nil, nil, err
		}
		// No manager is known except this node's own, which is about to start.
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		}
	}
}

func (m *membership) connectOwn(own *manager.Manager) (*grpc.ClientConn, func(good bool), error) {
	conn, err := own.Connect()
	if err != nil {
		return nil, nil, err
	}
	return conn, func(good bool) {
		conn.Close()
		if !good {
			m.node.mu.Lock()
			m.skipOwn = true
			m.node.mu.Unlock()
		}
	}, nil
}

func (m *membership) connectTo(peer *swarmv1.Peer) (*grpc.ClientConn, func(good bool), error) {
	config := m.identity.ClientTLS(ca.ManagerName)
	watched := m.conns.watch(config)
	conn, err := rpc.Dial(peer.GetAddr(), config, m.node.cfg.DialOptions...)
	if err != nil {
		return nil, nil, err
	}
	m.conns.add(watched, conn)
	return conn, func(good bool) {
		m.conns.remove(watched)
		conn.Close()
		m.remotes.Observe(peer, good)
		if !good {
			m.onManagerFailed()
		}
	}, nil
}

// persistRemotes saves the known managers whenever they change. Without them a worker could not
// reconnect after a restart.
func (m *membership) persistRemotes(ctx context.Context) {
	var written []*swarmv1.Peer
	for {
		changed := m.remotes.Changed()
		var retry <-chan time.Time
		if now := m.remotes.List(); len(now) > 0 && !samePeers(now, written) {
			if m.saveRemotes(now) {
				written = now
			} else {
				retry = time.After(saveRetryDelay)
			}
			m.node.changed.Notify()
		}
		select {
		case <-changed:
		case <-retry:
		case <-ctx.Done():
			return
		}
	}
}

// saveRetryDelay is the delay between attempts to save the known managers, such as on a full disk.
const saveRetryDelay = 30 * time.Second

// saveRemotes saves the known managers and reports whether it succeeded. It logs the error.
func (m *membership) saveRemotes(all []*swarmv1.Peer) bool {
	err := m.node.folder.saveRemotes(all)
	if err != nil {
		m.log.Error("cannot save the list of managers; this node may not find its swarm after a restart", "err", err)
	}
	return err == nil
}

// describeNode extends the engine's description with the TLS state and the capabilities of this
// node.
func (m *membership) describeNode(ctx context.Context) (*swarmv1.NodeDescription, error) {
	d, err := m.node.components.Describe(ctx)
	if d == nil {
		return nil, err
	}
	d = proto.CloneOf(d)
	d.TlsInfo = m.identity.TLSInfo()
	if d.Engine == nil {
		d.Engine = &swarmv1.EngineDescription{}
	}
	access := m.node.components.EngineAPI.Access
	can := extension.Capabilities{Skep: true, EngineAPI: access}
	can.MovesVolumes = m.node.components.EngineAPI.MovesVolumes
	if networks := m.node.components.Networks; networks != nil {
		can.Networks, can.TunnelAddress = true, m.dataPathAddress()
		can.Key, can.OtherKey = networks.Keys()
	}
	d.Engine.Plugins = append(d.Engine.Plugins, can.Plugins()...)
	d.Engine.Plugins = append(d.Engine.Plugins, extension.SubnetPlugins(m.machineSubnets())...)
	return d, err
}

// isReplaceable reports whether another node could run this node's tasks. A worker does not know the
// other nodes, and assumes so.
func (m *membership) isReplaceable() bool {
	own := m.ownManager()
	return own == nil || own.OthersAcceptTasks()
}

// onSessionMessage applies a message from the agent's session: managers, root certificates, and this
// node's role.
func (m *membership) onSessionMessage(msg *swarmv1.SessionMessage) {
	var managers []*swarmv1.Peer
	for _, w := range msg.GetManagers() {
		managers = append(managers, w.GetPeer())
	}
	m.remotes.Set(managers)
	if len(managers) > 0 {
		m.conns.keepManagers(managers)
	}
	identity := m.identity
	if roots := msg.GetRootCA(); len(roots) > 0 && string(roots) != string(identity.Roots()) {
		// Roots that do not verify this node's certificate are sent again after its renewal.
		if err := identity.ReplaceRoots(roots); err == nil {
			if err := m.files.SaveRoots(roots); err != nil {
				m.log.Error("cannot save the swarm's new root certificate", "err", err)
			}
		}
	}
	me := msg.GetNode()
	if me.GetRole() != identity.Subject().Role || me.GetCertificate().GetStatus().GetState() == swarmv1.IssuanceStatus_ROTATE {
		m.renewer.Renew()
	}
	m.node.mu.Lock()
	m.contactLost = false
	if m.node.state == registering {
		m.node.moveTo(starting, m.node.err)
	}
	if me.GetRole() == swarmv1.NodeRole_MANAGER && me.GetSpec().GetDesiredRole() == swarmv1.NodeRole_MANAGER {
		m.removed = false
	}
	m.node.mu.Unlock()
	m.managerChanged.Notify()
	m.activate()
}

// activate moves a starting node to active, unless its role needs a manager that does not serve
// requests yet.
func (m *membership) activate() {
	m.node.mu.Lock()
	defer m.node.mu.Unlock()
	managerMissing := m.manager == nil && m.needsManager()
	if m.node.state == starting && !managerMissing {
		m.node.moveTo(active, m.node.err)
		m.userWaiting = false
		close(m.ready)
	}
	m.node.changed.Notify() // the callers have changed the role or the manager
}

func (m *membership) isUserWaiting() bool {
	m.node.mu.Lock()
	defer m.node.mu.Unlock()
	return m.userWaiting
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
