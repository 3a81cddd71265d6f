package node

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/skep/skep/internal/swarm/finding"
	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
)

// The sources of the node's findings.
const (
	certificateSource = "node certificates"
	diskSource        = "node disk"
	leaveSource       = "node leave"
	managerSource     = "node manager"
)

// problems passes findings to a Set, and logs each one when it begins.
type problems struct {
	set *finding.Set
	log *slog.Logger

	mu      sync.Mutex // guards current
	current map[string][]finding.Finding
}

// replace is like [finding.Set.Replace].
func (p *problems) replace(source string, findings ...finding.Finding) {
	p.mu.Lock()
	if p.current == nil {
		p.current = map[string][]finding.Finding{}
	}
	before := p.current[source]
	p.current[source] = findings
	p.set.Replace(source, findings...)
	p.mu.Unlock()
	for _, f := range findings {
		if !slices.Contains(before, f) {
			p.log.Error(f.Cause, "check", f.Check, "remedy", f.Remedy)
		}
	}
}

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
		n.problems.replace(diskSource, n.diskFindings()...)
		n.problems.replace(certificateSource, n.certificateFindings()...)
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

// megabytes rounds bytes up to millions.
func megabytes(bytes int64) int64 { return (bytes + 1e6 - 1) / 1e6 }
