package doctor

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/finding"
)

// reportInterval is the pause between two reports of Watch.
const reportInterval = 15 * time.Second

// Watch calls onReport at intervals until ctx is done. Only the leader, and a manager that has no leader, examine the
// swarm for that. On all other nodes the report has no findings. The next examination waits until onReport has returned.
func (d *Doctor) Watch(ctx context.Context, onReport func(doctorreport.Report)) {
	for backoff.Sleep(ctx, reportInterval) == nil {
		var report doctorreport.Report
		raft := raftFacts(d.cfg.Node.Members())
		if raft != nil && (raft.Leader == "" || raft.Leader == d.cfg.Node.Local().NodeID) {
			report = d.examine(ctx, true)
			report.IsLeader = raft.Leader != ""
			report.HasNoLeader = raft.Leader == ""
		} else if raft != nil {
			report.Coverage.Record(finding.Scope{Kind: finding.InLeader}, true)
		}
		d.faults.Store(new(slices.Clone(report.Findings)))
		if ctx.Err() == nil {
			onReport(report)
		}
	}
}

// Faults returns the faults in the last report of Watch. The caller must not change them.
func (d *Doctor) Faults() []finding.Finding { return *cmp.Or(d.faults.Load(), new([]finding.Finding)) }
