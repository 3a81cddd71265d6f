package node

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

// Leave removes the node from its swarm and deletes the swarm's local state. On managers, and on the home of data
// with an automatic failover, it fails with a warning unless force is set.
func (n *Node) Leave(ctx context.Context, force bool) error {
	end, err := n.begin(ctx)
	if err != nil {
		return err
	}
	defer end()
	n.mu.Lock()
	state, m, set := n.state, n.member, n.settings
	n.mu.Unlock()
	switch {
	case state == inactive:
		return ErrNotInSwarm
	case state == locked && !force:
		return ErrLeaveLocked
	case m != nil && !force:
		if err := n.checkLeaveData(ctx); err != nil {
			return err
		}
		if err := m.checkLeave(); err != nil {
			return err
		}
	}
	stays := n.countsInQuorum() && !n.folder.isClone() // the place of a clone belongs to its original
	if m != nil && m.leaveQuorum(ctx) {
		stays = false
	}
	if set == nil {
		set = &settings{}
	}
	if _, err := n.folder.saveStep(set, leaving); err != nil {
		return err
	}
	if stays {
		n.cfg.Findings.Replace(leaveSource, finding.Finding{
			Check: finding.Quorum,
			Cause: "This node has left its swarm, but could not tell the other managers, which may still count it.",
			Remedy: "If docker node ls lists it there, run docker node demote and docker node rm for it. If they " +
				"have no leader without it, run docker swarm init --force-new-cluster on one of them first.",
		})
	}
	return n.resetMembership()
}

// checkLeaveData refuses to leave while the node holds a lease. The managers would take the node for dead, and let the standby
// take over without the last writes.
func (n *Node) checkLeaveData(ctx context.Context) error {
	if n.components.Leases == nil {
		return nil
	}
	volumes := n.components.Leases.WrittenVolumes(ctx)
	if len(volumes) == 0 {
		return nil
	}
	return errLeave("This node is the home of " + words.List(volumes) + ". If it leaves, the standby takes over without the last " +
		"writes. First move the data away with skep drain on a manager. Use `--force` to ignore this message.")
}

// countsInQuorum reports whether this node is one of several managers, also if its manager is locked or stopped.
func (n *Node) countsInQuorum() bool {
	if it := n.runningManager(); it != nil {
		return len(it.Members()) > 1
	}
	known, _ := n.folder.remotes() // without the list, no other manager is known
	return len(known) > 1 && raftlog.Exists(n.folder.path(raftFolder))
}

// checkLeave returns the warnings that engines give to managers, which should be demoted first.
func (m *membership) checkLeave() error {
	m.node.mu.Lock()
	it, identity := m.manager, m.identity
	m.node.mu.Unlock()
	switch {
	case identity == nil || identity.Subject().Role != swarmv1.NodeRole_MANAGER:
		return nil
	case it == nil:
		return errLeave(leavingManager + "Doing so may lose the consensus of your cluster. " + onlyForce)
	}
	reachable, all := 0, 0
	for _, member := range it.Members() {
		all++
		if member.GetReachability() == swarmv1.RaftMemberStatus_REACHABLE {
			reachable++
		}
	}
	switch {
	case reachable == 0:
		return errLeave("This node's role is changing. Try again in a few seconds.")
	case all == 1:
		return errLeaveLast()
	case reachable-1 <= all/2: // the other reachable managers do not have a majority of all
		return errLeaveQuorum(reachable, all)
	}
	return errLeave(leavingManager + onlyForce)
}

// demoteRetryDelay is the delay between attempts to have this manager demoted.
const demoteRetryDelay = 500 * time.Millisecond

// leaveQuorum has the other managers remove this one from the quorum, if they can. Otherwise they
// would keep counting it. A forced leave goes on without it. It reports whether they have.
func (m *membership) leaveQuorum(ctx context.Context) bool {
	m.node.mu.Lock()
	it, client := m.manager, m.client
	m.node.mu.Unlock()
	if it == nil || len(it.Members()) < 2 || m.node.leaderlessByExpiry() != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, m.node.cfg.JoinTimeout/2)
	defer cancel()
	// A rejected request may succeed a moment later, after a leader election or when unreachable
	// managers are back.
	control := swarmv1.NewControlClient(client)
	err := m.demoteSelf(ctx, control)
	for err != nil && backoff.Sleep(ctx, demoteRetryDelay) == nil {
		err = m.demoteSelf(ctx, control)
	}
	if err == nil {
		err = m.node.waitUntil(ctx, func() bool { return m.ownManager() == nil })
	}
	if err != nil {
		m.log.Warn("cannot leave the quorum", "err", err)
	}
	return err == nil
}

// demoteSelf sets the desired role of this node to worker.
func (m *membership) demoteSelf(ctx context.Context, control swarmv1.ControlClient) error {
	id := m.identity.Subject().NodeID
	me, err := control.GetNode(ctx, &swarmv1.GetNodeRequest{NodeId: id})
	if err != nil {
		return err
	}
	spec := proto.CloneOf(me.GetNode().GetSpec())
	spec.DesiredRole = swarmv1.NodeRole_WORKER
	_, err = control.UpdateNode(ctx, &swarmv1.UpdateNodeRequest{NodeId: id, NodeVersion: me.GetNode().GetMeta().GetVersion(), Spec: spec})
	return err
}

// Unlock provides the unlock key to a manager that was started without it.
func (n *Node) Unlock(ctx context.Context, key string) error {
	end, err := n.begin(ctx)
	if err != nil {
		return err
	}
	defer end()
	n.mu.Lock()
	state, set := n.state, n.settings
	n.mu.Unlock()
	if state != locked {
		if _, err := n.managerConn(); err != nil {
			return err
		}
		return ErrNotLocked
	}
	kek, err := ca.ParseUnlockKey(key)
	if err != nil {
		return ErrWrongUnlockKey
	}
	files, identity, err := n.load(set, kek)
	switch {
	case errors.Is(err, ErrLocked):
		return ErrWrongUnlockKey
	case err != nil:
		n.dropMembership(set, err)
		return err
	}
	m := n.start(set, files, identity, nil)
	waiting, cancel := context.WithTimeout(ctx, n.cfg.JoinTimeout)
	defer cancel()
	if err := m.await(waiting); err != nil && waiting.Err() == nil {
		return err
	}
	return nil // without a quorum the manager is unlocked and waits for the others
}
