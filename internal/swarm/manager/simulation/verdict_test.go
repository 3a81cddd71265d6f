package simulation

import (
	"cmp"
	"flag"
	"slices"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

var verdictLives = flag.Uint64("verdict-lives", 0, "live this many lives with odd stacks, from the seed -first on")

// maxPending is how long skep may be at work on the protection of a stack. It includes the wait for a service to become ready.
const maxPending = extension.MinReadyTimeout + time.Minute

// TestVerdict_holdsForOddStacks draws stacks, and takes them through the commands of users. After each command, all readers of
// the verdict must agree. Then a disk may hang, and a machine dies. Each stack must do what its verdict has said.
//
// The loops of the leader, the agents, the leases and the readers are real. So are the contents of a snapshot, the plan of its
// restore and of its test, the handover to the leader, and the judge of a test. Engines, disks, the repository, the removal of a
// test and the managers' Raft are simulated. Commands change services as the client does, without its order and its waits.
func TestVerdict_holdsForOddStacks(t *testing.T) {
	if testing.Short() {
		t.Skip("left out with -short")
	}
	all := series{name: "verdict", chosen: *verdictLives, usual: 60, long: 2000}
	all.wanted = []string{
		stoppedStacks, stoppedServices, takenDependencies, scaledToZero, scaledToTwo, savedStacks, passedTests, restoredStacks,
		"moves finished", "manual failovers of volumes", switched, hungLogs, hungStandbys, comparedPlans,
		"answers: goes-on", "answers: returns", "answers: returns by a failover", "answers: stays-down: majority",
		"answers: stays-down: dependency", "answers: not-checked",
	}
	all.run(t, func(seed uint64) outcome { return simulateWithLeases(t, seed, 4, liveWithOddStacks) })
}

// oddSwarm is a swarm whose stacks have been drawn by drawStacks.
type oddSwarm struct {
	*failoverSwarm

	stacks []*oddStack
	tests  int // of snapshots, so far
}

func liveWithOddStacks(swarm *failoverSwarm) {
	w := &oddSwarm{failoverSwarm: swarm}
	w.setUnreliable(false)
	w.arrangeNodes()
	w.drawStacks()
	w.restAndRead()
	for range 2 + w.rng.IntN(5) {
		command := pick(w.simulatedSwarm,
			w.stopStack, w.stopService, w.stopService, w.startStack, w.scaleService, w.scaleService, w.breakService,
			w.saveStack, w.testSnapshot, w.restoreSnapshot, w.restoreSnapshot, w.moveData, w.switchToStandby, w.loseMachineForAWhile,
		)
		command(pick(w.simulatedSwarm, w.stacks...))
		w.restAndRead()
	}
	var victim *node
	w.oneOf(w.hangManagerForLong, w.hangStandbyForLong, func() { victim = w.takeDependency() }, func() {})
	w.restAndRead()
	w.loseMachine(cmp.Or(victim, w.anyVictim()))
}

// restAndRead waits until the swarm has carried the last command out, and compares the readers.
func (w *oddSwarm) restAndRead() {
	time.Sleep(5 * time.Second)
	w.await(w.isBusy)
	time.Sleep(pick(w.simulatedSwarm, w.upTo(10*time.Second), 30*time.Second))
	verdicts := w.compareReaders()
	for _, s := range w.stacks {
		s.wasProtected = s.wasProtected || failsOver(verdictOf(verdicts, s.name))
		w.checkLostProtection(s)
	}
}

func failsOver(v *forecast.Stack) bool {
	return v != nil && slices.ContainsFunc(v.Losses, func(l forecast.Loss) bool { return l.MaxLoss > 0 })
}

// checkLostProtection checks that a stack which was protected does not go on counting as "not yet" without a fault.
func (w *oddSwarm) checkLostProtection(s *oddStack) {
	for began := time.Now(); s.wasProtected; time.Sleep(20 * time.Second) {
		threats := verdictOf(w.verdicts(), s.name).Threats()
		i := slices.IndexFunc(threats, func(t forecast.Threat) bool { return t.IsPending })
		if i < 0 {
			return
		}
		if status := w.status(); len(status.Stack(s.name).Faults) > 0 {
			return
		}
		if time.Since(began) > maxPending {
			w.rules.violation("lost protection is no fault: stack %s %s", s.name, threats[i].Text())
			return
		}
	}
}

// isBusy returns what is still under way, or "". It does not wait for a task that can never become ready.
func (w *oddSwarm) isBusy(view *store.View) string {
	for r := range records.All(view) {
		if r.Move != nil {
			return r.Name + " is " + r.Move.Activity()
		}
	}
	for t := range view.Tasks.All() {
		isHopeless := behaviour(t) == deaf || tasks.NodeDown(view.Nodes.Get(t.GetNodeId()))
		if tasks.Occupies(t) && !tasks.Serves(t) && !isHopeless {
			return taskName(t) + " starts or stops"
		}
	}
	return ""
}

// loseMachine reads the verdicts, switches a machine off in the same moment, and compares them with what follows.
func (w *oddSwarm) loseMachine(victim *node) {
	keepsMajority := w.keepsMajority(victim)
	w.checkLossOf(victim, w.compareReaders())
	if keepsMajority {
		w.compareReaders()
	}
}

// loseMachineForAWhile leaves older copies behind, and data at other homes.
func (w *oddSwarm) loseMachineForAWhile(*oddStack) {
	w.loseMachine(w.anyVictim())
	w.bringBack()
	w.await(func(view *store.View) string {
		isAway := func(n *swarmv1.Node) bool { return n.GetStatus().GetState() != swarmv1.NodeStatus_READY }
		if slices.ContainsFunc(slices.Collect(view.Nodes.All()), isAway) {
			return "a node is not back"
		}
		return ""
	})
	time.Sleep(30 * time.Second)
}
