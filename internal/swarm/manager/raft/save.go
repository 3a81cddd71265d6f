package raft

import (
	"context"
	"fmt"
	"io"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

const (
	// SwarmKit's defaults, for settings that the cluster doesn't have.
	defaultInterval = 10_000 // entries
	defaultKept     = 500    // entries
	// maxLog is the most bytes of entries that are applied without a snapshot,
	// whatever the cluster's settings: the next start has to read all of them.
	maxLog = 64 << 20
)

// snapshotDue reports whether to write a snapshot, given the number and bytes of the entries since
// the last one, and how many entries to keep.
func snapshotDue(s *swarmv1.RaftConfig, entries uint64, bytes int) (kept uint64, due bool) {
	interval, kept := uint64(defaultInterval), uint64(defaultKept)
	if s != nil {
		kept = s.GetLogEntriesForSlowFollowers()
		if s.GetSnapshotInterval() > 0 {
			interval = s.GetSnapshotInterval()
		}
	}
	if bytes >= maxLog {
		return min(kept, entries), true
	}
	return kept, entries >= interval
}

// saveSnapshot writes a snapshot in the background when enough entries have been applied since the
// last. It writes an immutable view, so nothing has to wait. It is called by the applier.
func (n *Node) saveSnapshot(stop context.CancelCauseFunc) {
	at := n.memory.latest.Load()
	if at == nil || at.index <= n.snapshotIndex || n.savingSnapshot.Load() {
		return
	}
	n.cfg.Log.KeepAfter(at.index)
	kept, due := snapshotDue(n.machine.Settings(), at.index-n.snapshotIndex, n.bytesSinceSnapshot)
	if !due {
		return
	}
	n.snapshotIndex, n.bytesSinceSnapshot = at.index, 0
	n.savingSnapshot.Store(true)
	n.snapshots.Go(func() {
		defer n.savingSnapshot.Store(false)
		err := n.cfg.Log.WriteSnapshot(at.metadata(), func(w io.Writer) error {
			_, err := at.WriteTo(w)
			return err
		})
		if err == nil && at.index > kept {
			// Members that are behind by less don't need a snapshot.
			n.events.put(func(c *core) { c.compact(at.index - kept) })
		}
		if err != nil {
			stop(fmt.Errorf("%w: write a snapshot: %w", ErrDisk, err))
		}
	})
}
