package doctor

import (
	"context"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
)

// reportInterval is the pause between two reports of Watch.
const reportInterval = 15 * time.Second

// Watch calls onReport at intervals until ctx is done. Only the leader, and a manager that has no leader, examine the
// swarm for that. On all other nodes the report is empty. The next examination waits until onReport has returned.
func (d *Doctor) Watch(ctx context.Context, onReport func(Report)) {
	for backoff.Sleep(ctx, reportInterval) == nil {
		var report Report
		raft := raftFacts(d.cfg.Node.Members())
		if raft != nil && (raft.Leader == "" || raft.Leader == d.cfg.Node.Local().NodeID) {
			report = d.Examine(ctx)
			report.IsLeader, report.HasNoLeader = raft.Leader != "", raft.Leader == ""
		}
		if ctx.Err() == nil {
			onReport(report)
		}
	}
}
