package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/manager"
	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
	"github.com/skep/skep/internal/swarm/model/finding"
)

// spaceInterval is the time between two looks at a disk that is too full for the manager.
const spaceInterval = time.Second

// awaitRestart reports why the manager has failed, and blocks until it may be started again or ctx is done.
// That is after pause at the earliest.
func (m *membership) awaitRestart(ctx context.Context, err error, pause time.Duration) {
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		need := raftlog.SpaceNeeded(m.node.folder.path(raftFolder), false)
		m.setManagerError(finding.Disk, fmt.Errorf("the disk of %s is full", m.node.folder), fmt.Sprintf(
			"Free space there: the manager resumes by itself when %d MB are free.", megabytes(need)))
		// With less room it would fail again soon, perhaps as the leader.
		for backoff.Sleep(ctx, pause) == nil && m.node.lacksSpace(need) {
			pause = spaceInterval
		}
	case errors.Is(err, manager.ErrDisk):
		// After a failed sync, reads may return data that is not on the disk.
		m.setManagerError(finding.Disk, err, "Repair or replace the disk, then restart the machine.")
		<-ctx.Done()
	case errors.Is(err, manager.ErrInconsistent):
		m.setManagerError(finding.RaftLog, err, m.logRemedy(err))
		<-ctx.Done()
	case errors.Is(err, raftlog.ErrDamaged):
		m.setManagerError(finding.RaftLog, err, m.logRemedy(err))
		_ = backoff.Sleep(ctx, pause) // a failed read looks the same, and may not last
	default:
		m.log.Warn("manager failed; restarting", "err", err, "in", pause)
		m.clearManagerError()
		m.node.setRetryError(err)
		_ = backoff.Sleep(ctx, pause)
	}
}

func (n *Node) lacksSpace(need int64) bool {
	free, err := n.freeSpace(n.cfg.Dir)
	return err == nil && free < need
}

// logRemedy says how to go on with a log that cannot be used.
func (m *membership) logRemedy(err error) string {
	restore := fmt.Sprintf("stop skep, move %s away, and run skep restore with a backup", m.node.folder)
	if errors.Is(err, raftlog.ErrIncomplete) {
		restore += "; or stop skep and run skep recover, which goes on without the lost changes"
	}
	if !m.knowsOtherManagers() {
		return "Check the disk. No other manager is known, so " + restore + "."
	}
	return fmt.Sprintf("Check the disk. Then run docker node demote %[1]s on another manager and, when this node "+
		"is a worker, docker node promote %[1]s. If the others have no leader without this one, run docker swarm "+
		"init --force-new-cluster on one of them first. If none of them is left, %[2]s.",
		m.identity.Subject().NodeID, restore)
}

func (m *membership) knowsOtherManagers() bool {
	own := m.identity.Subject().NodeID
	return slices.ContainsFunc(m.remotes.List(), func(p *swarmv1.Peer) bool { return p.GetNodeId() != own })
}

// setManagerError makes a failure of the manager's storage a finding, and the error of the swarm's commands.
func (m *membership) setManagerError(check finding.Check, cause error, remedy string) {
	f := finding.Finding{Check: check, Cause: fmt.Sprintf("This node's manager has stopped: %v.", cause), Remedy: remedy}
	err := &dockerError{errdefs.ErrUnavailable, f.Cause + " " + f.Remedy}
	m.node.cfg.Findings.Replace(managerSource, f)
	m.node.mu.Lock()
	m.managerErr = err
	m.node.mu.Unlock()
	m.node.setRetryError(err)
}

// clearManagerError forgets why the manager has failed.
func (m *membership) clearManagerError() {
	m.node.cfg.Findings.Replace(managerSource)
	m.node.mu.Lock()
	m.managerErr = nil
	m.node.mu.Unlock()
	m.node.setRetryError(nil)
}
