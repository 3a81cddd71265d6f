package node

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/manager"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

const (
	// A manager that has moved announces that to all workers during its first eagerPeriod, and then
	// every announceInterval to those that are down.
	eagerPeriod      = 15 * time.Second
	announceInterval = 5 * time.Second
)

// Reconnect passes the managers' addresses to the nodes at addrs, which are hosts with optional ports.
// It is for a swarm in which no node has its former address, and needs no leader. It returns the
// addresses at which no node has answered.
func (n *Node) Reconnect(ctx context.Context, addrs []string) (silent []string, err error) {
	if err := n.awaitManager(ctx); err != nil {
		return nil, err
	}
	m := n.membership()
	if m == nil {
		return nil, ErrNoSwarm
	}
	if len(addrs) == 0 {
		return nil, invalid("name the new address of at least one node")
	}
	found := make([]peer, len(addrs))
	for i, addr := range addrs {
		host, port, ok := splitHostPort(addr, DefaultPort)
		if !ok {
			return nil, invalid("%q is not a node's address: use host or host:port", addr)
		}
		found[i].Addr = net.JoinHostPort(host, port)
	}
	forEach(len(found), func(i int) { found[i].NodeID = m.managerAt(ctx, found[i].Addr) })
	m.adoptAddresses(ctx, found)
	// Raft takes the addresses over in the background, so those just found come first.
	managers := slices.DeleteFunc(slices.Clone(found), func(p peer) bool { return p.NodeID == "" })
	a := announcement{Managers: append(managers, m.ownAnnouncement().Managers...), Requested: true}
	failures := make([]error, len(found))
	forEach(len(found), func(i int) {
		_, failures[i] = m.announce(ctx, found[i].Addr, cmp.Or(found[i].NodeID, ca.WorkerName), a)
		if failures[i] != nil && found[i].NodeID == "" {
			// A node that has just been promoted has a manager's certificate, but no manager that answers.
			if _, err := m.announce(ctx, found[i].Addr, ca.ManagerName, a); err == nil {
				failures[i] = nil
			}
		}
	})
	for i, err := range failures {
		if err != nil && !m.hasReadyNodeAt(hostOf(found[i].Addr)) { // workers with a session do not listen
			n.log.Warn("no node of this swarm answers at an address", "address", found[i].Addr, "err", err)
			silent = append(silent, addrs[i])
		}
	}
	return silent, ctx.Err()
}

// awaitManager returns nil if this node runs a manager. It waits for one that is starting, as after a change
// of its address.
func (n *Node) awaitManager(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var err error
	_ = n.waitUntil(ctx, func() bool { // err says more than the timeout
		_, err = n.managerConn()
		return !errors.Is(err, ErrNotReady)
	})
	return err
}

func (m *membership) hasReadyNodeAt(host string) bool {
	own := m.ownManager()
	if own == nil {
		return false
	}
	for n := range own.Store().View().Nodes.All() {
		if n.GetStatus().GetAddr() == host && n.GetStatus().GetState() == swarmv1.NodeStatus_READY {
			return true
		}
	}
	return false
}

// ownAnnouncement returns the managers' addresses as this manager knows them.
func (m *membership) ownAnnouncement() announcement {
	var a announcement
	for id, addr := range m.managerAddresses() {
		a.Managers = append(a.Managers, peer{id, addr})
	}
	return a
}

// announceMoves passes changed addresses of managers to the nodes that may have no other way to learn
// them, until ctx is done.
func (m *membership) announceMoves(ctx context.Context, own *manager.Manager) {
	began := time.Now()
	for pause := addressInterval; backoff.Sleep(ctx, pause) == nil; {
		eager := time.Since(began) < eagerPeriod
		if !eager {
			pause = announceInterval
		}
		set, targets, a := m.currentSettings(), uninformedManagers(own), m.ownAnnouncement()
		if set.Moved {
			targets = append(targets, uninformedWorkers(own, set.Listen, eager)...)
		}
		if set.Moved && !isClosed(own.Ready()) {
			// It has moved before the leader could send it the log, so only the node knows the other managers.
			targets = append(targets, a.Managers...)
			a.Managers = []peer{{m.identity.Subject().NodeID, set.Advertise}}
		}
		forEach(len(targets), func(i int) {
			_, _ = m.announce(ctx, targets[i].Addr, targets[i].NodeID, a) // most are down, or do not listen
		})
	}
}

// uninformedManagers returns all managers if own knows an address that is not committed. Two managers that
// have moved at once find each other only through a third.
func uninformedManagers(own *manager.Manager) (all []peer) {
	members, uncommitted := own.Members(), false
	for id, addr := range own.Addresses() {
		all = append(all, peer{id, addr})
		uncommitted = uncommitted || members[id].GetAddr() != addr
	}
	if !uncommitted {
		return nil
	}
	return all
}

// uninformedWorkers returns skep's workers that are down, or all of them. Their ports are not known: the
// default and that of listen are tried.
func uninformedWorkers(own *manager.Manager, listen string, all bool) (workers []peer) {
	_, ownPort, _ := net.SplitHostPort(listen)
	for n := range own.Store().View().Nodes.All() {
		status := n.GetStatus()
		listens := n.GetRole() == swarmv1.NodeRole_WORKER && extension.CapabilitiesOf(n.GetDescription()).Skep
		if !listens || status.GetAddr() == "" || !all && status.GetState() == swarmv1.NodeStatus_READY {
			continue
		}
		for _, port := range slices.Compact([]string{DefaultPort, ownPort}) {
			workers = append(workers, peer{n.GetId(), net.JoinHostPort(status.GetAddr(), port)})
		}
	}
	return workers
}

// forEach calls do for 0 to n-1, maxAnnouncing at a time, and waits for all.
func forEach(n int, do func(i int)) {
	var calls panics.Group
	calls.SetLimit(maxAnnouncing)
	for i := range n {
		calls.Go(func() error { do(i); return nil })
	}
	_ = calls.Wait() // no call returns an error
}
