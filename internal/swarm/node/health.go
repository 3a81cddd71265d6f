package node

import (
	"context"
	"fmt"
	"time"

	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
	"github.com/skep/skep/internal/swarm/model/finding"
)

// The sources of the node's findings.
const (
	certificateSource = "node certificates"
	diskSource        = "node disk"
	leaveSource       = "node leave"
	managerSource     = "node manager"
	sessionSource     = "node session"
)

const (
	// healthInterval is the time between two checks of the state directory's disk and of the certificates.
	healthInterval = 5 * time.Second
	// minFreeSpace is the number of free bytes below which the disk of any node counts as full.
	minFreeSpace = 1 << 20
)

// watchHealth reports a full disk and expired certificates until ctx is done.
func (n *Node) watchHealth(ctx context.Context) {
	ticker := time.NewTicker(healthInterval)
	defer ticker.Stop()
	for {
		changed := n.Changed()
		n.cfg.Findings.Replace(diskSource, n.diskFindings()...)
		n.cfg.Findings.Replace(certificateSource, n.certificateFindings()...)
		select {
		case <-ticker.C:
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// diskFindings reports too little space for the state directory. A manager that has stopped for that reason
// has a finding of its own.
func (n *Node) diskFindings() []finding.Finding {
	free, err := n.freeSpace(n.cfg.Dir)
	if err != nil || !n.isMember() {
		return nil
	}
	if n.runningManager() != nil {
		if need := raftlog.SpaceNeeded(n.folder.path(raftFolder), true); free < need {
			return []finding.Finding{{
				Check: finding.Disk,
				Cause: fmt.Sprintf("The disk of %s has less than %d MB free, so this node's manager will stop "+
					"when its log needs another file.", n.folder, megabytes(need)),
				Remedy: "Free space on that disk.",
			}}
		}
	}
	if free >= minFreeSpace {
		return nil
	}
	return []finding.Finding{{
		Check: finding.Disk,
		Cause: fmt.Sprintf("The disk of %s is full. Running tasks go on, but new ones may fail, and this node "+
			"cannot renew its certificate.", n.folder),
		Remedy: "Free space on that disk. The node then recovers by itself.",
	}}
}

// reportOutage posts why a worker has no session. On a manager, the state of the quorum says more.
func (m *membership) reportOutage(err error) {
	if err == nil || m.node.runningManager() != nil {
		m.node.cfg.Findings.Replace(sessionSource)
		return
	}
	m.node.cfg.Findings.Replace(sessionSource, finding.Finding{
		Check: finding.Node,
		Cause: fmt.Sprintf("This node has no session with the managers: %v.", err),
		Remedy: "Run skep doctor on a manager. If the addresses of all machines have changed, run skep reconnect " +
			"there. If the managers refuse this node's certificate, let it leave the swarm and join again.",
	})
}

// megabytes rounds bytes up to millions.
func megabytes(bytes int64) int64 { return (bytes + 1e6 - 1) / 1e6 }
