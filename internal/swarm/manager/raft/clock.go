package raft

import (
	"context"
	"runtime"
	"time"

	"github.com/skep/skep/internal/lib/wake"
)

// runClock notifies ticks once in each period until ctx is done. It calls wait once for each maxSlowdown
// ticks, which make one of Raft's in the largest swarms. All periods that end during the wait count as one.
func runClock(ctx context.Context, period time.Duration, wait func(), ticks wake.Signal) {
	ticker := time.NewTicker(period)
	defer ticker.Stop()
	for i := 0; ; i++ {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if i%maxSlowdown == 0 {
			wait()
		}
		ticks.Notify()
	}
}

// awaitProcessor makes the clock of a large swarm wait as long as the messages of other members do. They queue behind
// thousands of goroutines, while one that a timer has woken runs first. Without it, a manager that is short of
// processor time would take the others for lost.
func (n *Node) awaitProcessor() {
	if n.cfg.Store.View().Nodes.Len() >= nodesPerSlowdown {
		runtime.Gosched()
	}
}

// dockerTick is one tick of Docker's managers, in ticks of skep's.
const dockerTick = 10

// tick advances the clock. During a takeover, it is as slow as that of Docker's managers. Otherwise
// this member could stand for election again and again without having all entries, and each time
// restart the others' wait. And as the leader it would resign when the others' disks are slow.
func (c *core) tick(takeover bool) {
	c.ticks++
	c.takeover = takeover
	leader, extra := c.leader(), uint64(suspectSpeed)
	if leader != 0 {
		extra += c.extraTicks
	}
	c.extraTicks = 0
	if c.ticks%c.slowdown() == 0 {
		c.raw.Tick()
		extra--
	}
	// The extra ticks may start an election, but must not also make it time out.
	for ; extra > 0 && c.suspectsLeader() && c.leader() == leader; extra-- {
		c.raw.Tick()
	}
	if c.hasLeader() {
		c.lastLeader = c.ticks
		clear(c.removalClaims)
	}
	c.reads.tick(c)
}

// The clock is slower by one for each nodesPerSlowdown, up to maxSlowdown. A manager of many nodes can be busy for a
// second, and after a needless election all of them connect again.
const nodesPerSlowdown, maxSlowdown = 400, 3

// slowdown returns how many ticks make one of Raft's.
func (c *core) slowdown() uint64 {
	if c.takeover {
		return dockerTick
	}
	return uint64(min(1+c.nodes/nodesPerSlowdown, maxSlowdown))
}

// stuckAfter is how long a leader's disk may take for one write, in election timeouts.
const stuckAfter = 3

// diskTicks returns stuckAfter in ticks.
func (c *core) diskTicks() uint64 { return stuckAfter * uint64(c.election) * c.slowdown() }

// suspectSpeed is how many times faster a follower's clock runs while its leader is suspect.
const suspectSpeed = 4

// unreachable records that messages to a member were lost. If that is the leader, its process has
// probably ended, so the election comes earlier. A leader that still works is not replaced: its next
// message ends the suspicion, and members that receive its heartbeats vote for no other.
func (c *core) unreachable(id uint64) {
	c.raw.ReportUnreachable(id)
	if id != c.leader() {
		return
	}
	if !c.suspectsLeader() {
		// The time since the leader's last message counts at the higher speed too: the kernel may need
		// half a second to close the connections of a leader with thousands of nodes.
		silent := c.ticks - c.lastSeen[id]
		c.extraTicks = suspectSpeed*silent - silent/c.slowdown()
	}
	c.suspectUntil = c.ticks + uint64(c.election)
}

// suspectsLeader is also true for candidates, so that a split vote is repeated soon.
func (c *core) suspectsLeader() bool {
	return !c.takeover && c.ticks < c.suspectUntil && c.leader() != c.me
}
