package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/agent"
	"github.com/skep/skep/internal/swarm/manager"
	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
)

const (
	minManagerBackoff = 100 * time.Millisecond
	maxManagerBackoff = 30 * time.Second
)

// manage runs a manager whenever this node's role is manager. It returns when ctx is done.
func (m *membership) manage(ctx context.Context) {
	pause := backoff.Backoff{Min: minManagerBackoff, Max: maxManagerBackoff}
	defer m.node.cfg.Findings.Replace(managerSource)
	for ctx.Err() == nil {
		changed := m.identity.Changed()
		if !m.isManager() {
			m.clearManagerError()
			if err := m.removeManagerState(); err != nil {
				m.log.Error("cannot remove the state of the former manager", "err", err)
			}
			select {
			case <-changed:
			case <-m.managerChanged:
			case <-ctx.Done():
			}
			m.activate()
			continue
		}
		began := time.Now()
		err := m.runManager(ctx)
		switch {
		case err == nil:
			pause.Reset()
			continue
		case errors.Is(err, manager.ErrRemoved):
			m.log.Info("this manager was removed from the quorum")
			if m.isManager() {
				m.node.mu.Lock()
				m.removed = true
				m.node.mu.Unlock()
				m.renewer.Renew()
			}
			if err := m.removeManagerState(); err != nil {
				m.log.Error("cannot remove the state of this manager", "err", err)
			}
			continue
		}
		refused := errors.Is(err, manager.ErrManagedByDocker) && m.isUserWaiting()
		if refused {
			m.removeFromSwarm(ctx)
		}
		if refused || m.isFounding() {
			m.node.fail(err) // no other node knows of the swarm yet, and a user is waiting
			m.cancel()
			return
		}
		if time.Since(began) > maxManagerBackoff {
			pause.Reset()
		}
		next := pause.Next()
		m.node.runWhile(ctx, m.isManager, func(ctx context.Context) { m.awaitRestart(ctx, err, next) })
	}
}

// isManager reports whether this node should run a manager.
func (m *membership) isManager() bool {
	m.node.mu.Lock()
	defer m.node.mu.Unlock()
	return m.needsManager()
}

// needsManager is isManager for callers that hold node.mu.
func (m *membership) needsManager() bool {
	return m.identity.Subject().Role == swarmv1.NodeRole_MANAGER && !m.removed
}

// ownManager returns this node's manager once it serves requests, or nil.
func (m *membership) ownManager() *manager.Manager {
	m.node.mu.Lock()
	defer m.node.mu.Unlock()
	return m.manager
}

func (m *membership) isFounding() bool {
	m.node.mu.Lock()
	defer m.node.mu.Unlock()
	return m.settings.Step == founding
}

// removeFromSwarm deletes this node's entry after it joined with a manager token but cannot be a
// manager. If that fails, the entry stays until `docker node rm`.
func (m *membership) removeFromSwarm(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	conn, done, err := m.connect(ctx)
	if err == nil {
		_, err = swarmv1.NewControlClient(conn).RemoveNode(ctx, &swarmv1.RemoveNodeRequest{NodeId: m.identity.Subject().NodeID, Force: true})
		done(err == nil)
	}
	if err != nil {
		m.log.Error("cannot remove this node from the swarm: use docker node rm on a manager", "err", err)
	}
}

// removeManagerState deletes the state of a former manager: the Raft log, and the keys that only
// managers have.
func (m *membership) removeManagerState() error {
	if m.identity.Subject().Role != swarmv1.NodeRole_MANAGER {
		// Keys first, so that a worker never needs an unlock key. A log without keys is removed at
		// the next start.
		keys, err := m.files.Keys()
		if kek, _ := m.files.KEK(); err == nil && len(kek)+len(keys.Current) > 0 {
			err = m.files.RetireManager()
		}
		if err != nil {
			return err
		}
	}
	return m.node.folder.removeLog()
}

// runManager runs a manager until ctx is done or this node is no longer a manager. Both return nil.
func (m *membership) runManager(ctx context.Context) error {
	ctx, stop := context.WithCancelCause(ctx)
	cancel := func() { stop(nil) }
	defer cancel()
	if m.hasTwin(ctx) {
		m.refuse(agent.ErrClone)
		return nil
	}
	select {
	case <-m.addressChanged: // the settings below have the change
	default:
	}
	m.node.mu.Lock()
	set, found := m.settings, m.founding
	m.node.mu.Unlock()
	if set.Step != founding {
		found = nil // a founder that was demoted rejoins like any other node
	}
	log := m.node.folder.path(raftFolder)
	if found == nil && !raftlog.Exists(log) {
		if !m.knowsOtherManagers() {
			return fmt.Errorf("%w: %s is missing or empty", raftlog.ErrDamaged, log)
		}
		if err := m.fetchUnlockKey(ctx); err != nil {
			return err
		}
	}
	cfg := manager.Config{
		Dir: log, Files: m.files, Identity: m.identity,
		Listen: set.Listen, Advertise: set.Advertise, ControlSocket: m.node.cfg.ControlSocket,
		Protocols: map[string]func(net.Conn, string){announceProtocol: m.queueAnnouncement},
		Founding:  found, Join: m.connect, Audit: m.node.components.Audit,
		Locked: m.renewer.Renew, Strategy: m.node.cfg.Strategy, RunOptions: m.node.cfg.RunOptions,
		Volumes: m.node.cfg.Volumes, Resolve: m.node.components.ResolveImage, Subnets: m.machineSubnets,
		Tick: m.node.cfg.Tick, ElectionTicks: m.node.cfg.ElectionTicks, Logger: m.log,
	}
	if engines := m.node.components.Engines; engines != nil {
		cfg.Others, cfg.Bring, cfg.Measure = engines.Reservations(), engines.CopyImage, engines.Usage
		cfg.VolumeEngines = engines.Volumes()
	}
	defer m.takePort()()
	it := manager.New(cfg)
	var supervising sync.WaitGroup
	supervising.Go(func() { m.superviseManager(ctx, cancel, it) })
	supervising.Go(func() {
		panics.Loop(ctx, "announce a new address", func(ctx context.Context) { m.announceMoves(ctx, it) })
	})
	supervising.Go(func() { panics.Loop(ctx, "report clones", m.postClones) })
	supervising.Go(func() {
		panics.Loop(ctx, "watch for this manager's removal", func(ctx context.Context) { m.stopIfRemovedWithoutLog(ctx, stop, it) })
	})
	supervising.Go(func() {
		select {
		case <-m.addressChanged: // its listener and all its connections have the former address
			cancel()
		case <-ctx.Done():
		}
	})
	err := it.Run(ctx)
	cancel()
	supervising.Wait()
	m.saveKnownManagers(it.Members())
	m.setManager(nil)
	if cause := context.Cause(ctx); errors.Is(cause, manager.ErrRemoved) {
		return cause
	}
	return err
}

// stopIfRemovedWithoutLog stops a manager that has left the quorum before it received the log. Raft cannot
// notice that, since an empty log names no other member. Its certificate does not change either, if the node
// was demoted and promoted again while it was off.
func (m *membership) stopIfRemovedWithoutLog(ctx context.Context, stop context.CancelCauseFunc, mgr *manager.Manager) {
	for backoff.Sleep(ctx, addressInterval) == nil && !isClosed(mgr.Ready()) {
		members := mgr.Members() // nil until the log is open
		if members != nil && len(members) == 0 && m.isOutsideQuorum(ctx) {
			stop(manager.ErrRemoved)
		}
	}
}

// isOutsideQuorum reports whether the leader answers that this node is no member of Raft.
func (m *membership) isOutsideQuorum(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	conn, done, err := m.connect(ctx)
	if err != nil {
		return false
	}
	answer, err := swarmv1.NewControlClient(conn).GetNode(ctx, &swarmv1.GetNodeRequest{NodeId: m.identity.Subject().NodeID})
	done(err == nil)
	return err == nil && answer.GetNode().GetManagerStatus() == nil
}

// saveKnownManagers saves the managers that a stopped manager knew. Sessions report new managers
// later than the Raft log does: a removed founder would otherwise know no manager from which to
// learn its role.
func (m *membership) saveKnownManagers(managers map[string]*swarmv1.ManagerStatus) {
	if len(managers) == 0 {
		return // it never got that far
	}
	all := m.remotes.List()
	for id, it := range managers {
		all = append(all, &swarmv1.Peer{NodeId: id, Addr: it.GetAddr()})
	}
	m.remotes.Set(all)              // the last address of a node wins
	m.saveRemotes(m.remotes.List()) // before the log is removed
}

// superviseManager publishes a manager once it is ready, and stops it when the node's certificate no
// longer has the manager role. That may come first: the leader sends no log to a member that it has removed.
func (m *membership) superviseManager(ctx context.Context, stop func(), mgr *manager.Manager) {
	for ready := mgr.Ready(); ; {
		changed := m.identity.Changed()
		if !m.isManager() {
			m.log.Info("this node is no longer a manager")
			stop()
			return
		}
		select {
		case <-ready:
			ready = nil
			m.clearManagerError()
			m.saveObservedAddress(mgr)
			m.setManager(mgr)
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// saveObservedAddress saves the address at which the other managers see this one, if none was
// configured.
func (m *membership) saveObservedAddress(it *manager.Manager) {
	m.savingAddresses.Lock()
	defer m.savingAddresses.Unlock()
	m.node.mu.Lock()
	now := *m.settings
	m.node.mu.Unlock()
	seen := it.Members()[m.identity.Subject().NodeID].GetAddr()
	if !isUnspecified(hostOf(now.Advertise)) || isUnspecified(hostOf(seen)) {
		return
	}
	now.Advertise, now.Local = seen, hostOf(seen)
	now.Follows = isLocalAddress(now.Local, m.node.ifaces) // else it is the address of a NAT router
	m.node.recordInterfaces(&now)
	if err := m.node.folder.saveSettings(&now); err != nil {
		m.log.Warn("cannot save this node's address; it will be detected again at the next start", "err", err)
		return
	}
	m.setSettings(&now)
}

// setManager makes it the manager that serves requests; nil for none.
func (m *membership) setManager(it *manager.Manager) {
	var client *grpc.ClientConn
	if it != nil {
		var err error
		if client, err = it.Connect(); err != nil {
			m.node.fail(err) // a programming error: Connect does not dial yet
			return
		}
	}
	m.node.mu.Lock()
	old := m.client
	m.manager, m.client, m.skipOwn = it, client, false
	m.node.mu.Unlock()
	if old != nil {
		old.Close()
	}
	m.activate()
}

// fetchUnlockKey locks this manager's keys if the swarm has an unlock key. It must run before any of
// the swarm's state is written to disk.
func (m *membership) fetchUnlockKey(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	conn, done, err := m.connect(ctx)
	if err != nil {
		return fmt.Errorf("get the unlock key: %w", err)
	}
	answer, err := swarmv1.NewCAClient(conn).GetUnlockKey(ctx, &swarmv1.GetUnlockKeyRequest{})
	done(err == nil)
	if err != nil {
		return fmt.Errorf("get the unlock key: %w", err)
	}
	if len(answer.GetUnlockKey()) == 0 {
		return nil
	}
	if err := m.files.Lock(answer.GetUnlockKey(), answer.GetVersion().GetIndex()); err != nil {
		return fmt.Errorf("lock this manager's keys: %w", err)
	}
	return nil
}

// callTimeout bounds a call to another manager.
const callTimeout = 10 * time.Second
