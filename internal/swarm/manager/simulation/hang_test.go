package simulation

import (
	"context"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
)

// This file has the disks that hang. Their machines still answer, and no write fails: it only does not return.

// The counts of disks that hang.
const (
	hungLogs     = "Raft logs that hang"
	hungStandbys = "disks of standbys that hang"
)

const (
	// handOverTime is the longest time for which a manager leads while its log hangs.
	handOverTime = 10 * time.Second
	// noticeOfHang is the time after which the verdict must know of a disk that hangs. A standby is stale before.
	noticeOfHang = staleAfter + 40*time.Second
)

// hangLog lets the log of a manager hang until the faults stop. As the leader, it commits nothing, and hands over after a while.
func (w *failoverSwarm) hangLog() {
	m := pick(w.simulatedSwarm, w.managers...)
	w.transcript.logf("the log of %s hangs", m.id)
	w.count(hungLogs)
	w.log.setHanging(m)
	if leader, _ := w.log.leading(); leader == m {
		time.Sleep(w.upTo(handOverTime))
		w.elect()
	}
}

// setHanging lets the log of one manager hang, or of none if m is nil. A leader must not go on leading after that.
func (r *raftLog) setHanging(m *manager) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hanging = m
}

// anyCandidate returns a manager that can win an election, for which it must store its vote.
func (w *simulatedSwarm) anyCandidate() *manager {
	w.log.mu.Lock()
	defer w.log.mu.Unlock()
	return pick(w, slices.DeleteFunc(slices.Clone(w.managers), func(m *manager) bool { return m == w.log.hanging })...)
}

// hangStandbys lets the disk with the standbys of a node hang until the faults stop.
func (w *failoverSwarm) hangStandbys(n *node) {
	w.transcript.logf("the disk with the standbys of %s hangs", n.id)
	w.count(hungStandbys)
	w.site.locked(func() {
		if d := w.site.disks[n.id]; d.resumed == nil {
			d.resumed = make(chan struct{})
		}
	})
}

// resume ends a hang of the disk, if there is one. The storage's mu is held.
func (d *disk) resume() {
	if d.resumed != nil {
		close(d.resumed)
		d.resumed = nil
	}
}

// callStandbyDisk is call for a request that needs the disk with the standbys. It blocks while that hangs.
func callStandbyDisk[T any](
	ctx context.Context, e *volumeEngines, node string, extra time.Duration, effect func(*disk) (T, error),
) (none T, _ error) {
	e.mu.Lock()
	var resumed chan struct{}
	if e.reaches(node) {
		resumed = e.disks[node].resumed
	}
	e.mu.Unlock()
	if resumed != nil {
		select {
		case <-resumed:
		case <-ctx.Done():
			return none, ctx.Err()
		}
	}
	return call(ctx, e, node, extra, effect)
}

// hungDisks lets the disks of a manager and of the standby hang, which interrupts nothing. Another node must get the standby, and
// take over when the home is lost.
func (w *failoverSwarm) hungDisks() {
	hung := w.witness
	w.expect("disks that hang", 0, false, func() {
		w.hangStandbys(hung)
		w.hangLog()
		time.Sleep(noticeOfHang)
	})
	l := records.LeaseOf(w.rules.truth(), w.firstRecord().Name)
	if l == nil || l.Witness.ID == hung.id {
		w.rules.violation("the disk of %s hangs, and the lease is %+v", hung.id, l)
		return
	}
	w.witness = w.nodeByID(l.Witness.ID)
	w.singleLoss()
}

// hangManagerForLong lets the log of a node that counts as a manager hang, if the others have a majority.
func (w *oddSwarm) hangManagerForLong() {
	n := w.node()
	if w.rules.truth().Nodes.Get(n.id).GetRole() != swarmv1.NodeRole_MANAGER || !w.keepsMajority(n) {
		return
	}
	w.transcript.logf("the log of %s hangs", n.id)
	w.count(hungLogs)
	n.logHangs = true
	time.Sleep(noticeOfHang)
}

// hangStandbyForLong lets the disk with the standby of the first stack hang, if it has one.
func (w *oddSwarm) hangStandbyForLong() {
	standby := records.StandbyOf(w.rules.truth(), w.stacks[0].volume().GetSource())
	if standby == nil {
		return
	}
	w.hangStandbys(w.nodeByID(standby.Node.ID))
	time.Sleep(noticeOfHang)
}
