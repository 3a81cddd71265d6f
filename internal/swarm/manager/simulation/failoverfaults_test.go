package simulation

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/loops/precheck"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/manager/volumes/volumeapi"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// The episodes in this file combine faults. They may interrupt the site for any time, and must break no other rule.

// disturbFailover takes the home away, perhaps while a task starts, and aims more faults at the steps of the failover.
func (w *failoverSwarm) disturbFailover() {
	w.setUnreliable(w.rng.IntN(2) == 0)
	if w.rng.IntN(3) == 0 {
		w.home.fenced.setHanging(w.rng.IntN(2) == 0)
		w.home.engine.killAll()
		w.aim("a start", 10*time.Second, func(view *store.View) bool {
			return slices.ContainsFunc(slices.Collect(view.Tasks.All()), func(t *swarmv1.Task) bool {
				return t.GetStatus().GetState() == swarmv1.TaskState_STARTING
			})
		})
	}
	w.lose(w.home)
	if w.aimAtLease(localvolume.Revoked, 30*time.Second) && w.rng.IntN(2) == 0 {
		time.Sleep(pick(w.simulatedSwarm, 0, w.upTo(time.Minute), w.site.lease-w.upTo(5*time.Second)+w.upTo(5*time.Second)))
		w.oneOf(w.elect, w.flap, w.failOver, w.anyFault, w.anyFault)
	}
	if w.aimAtLease(localvolume.Expired, time.Minute) {
		time.Sleep(w.upTo(time.Second))
		w.oneOf(w.elect, w.flap, w.bringBack, w.failOver, w.anyFault)
	}
	time.Sleep(w.upTo(20 * time.Second))
	w.bringBack() // its session returns later than its other calls
	time.Sleep(w.upTo(10 * time.Second))
}

// disturbPlannedStop aims a fault at a phase of the move to the standby.
func (w *failoverSwarm) disturbPlannedStop() {
	w.setUnreliable(w.rng.IntN(2) == 0)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var shutdown sync.WaitGroup
	shutsDown := w.rng.IntN(2) == 0
	if shutsDown {
		shutdown.Go(func() { w.shutDown(ctx, w.home) })
	} else {
		w.drain()
	}
	phase := pick(w.simulatedSwarm, localvolume.Checking, localvolume.Stopping, localvolume.Installing)
	w.aim("a move that is "+string(phase), 20*time.Second, func(*store.View) bool {
		move := w.firstRecord().Move
		return move != nil && move.Phase == phase
	})
	w.oneOf(w.elect, w.elect, w.loseMajority, w.cancelMove, w.damageCopies, w.addService,
		func() { w.lose(w.witness) }, func() { w.cutAll(w.home) }, func() { cancel(); shutdown.Wait(); w.cutPower(w.home) })
	shutdown.Wait()
	if shutsDown {
		w.cutPower(w.home)
	}
	time.Sleep(pick(w.simulatedSwarm, 10*time.Second, maxOutage))
}

// disturbHandover aims a fault at a phase of a failover from a home that is alive.
func (w *failoverSwarm) disturbHandover() {
	w.setUnreliable(w.rng.IntN(2) == 0)
	w.oneOf(w.breakDisk, w.failOver, func() {
		w.cutAll(w.home)
		time.Sleep(45 * time.Second)
		w.flap()
	})
	phase := pick(w.simulatedSwarm, localvolume.Checking, localvolume.Stopping, localvolume.Installing)
	w.aim("a failover that is "+string(phase), 40*time.Second, func(*store.View) bool {
		move := w.firstRecord().Move
		return move != nil && move.Phase == phase
	})
	w.oneOf(w.elect, w.loseMajority, w.bringBack, w.flap, w.anyFault, func() { w.lose(w.home) }, func() { w.lose(w.home) })
	time.Sleep(pick(w.simulatedSwarm, 10*time.Second, maxOutage))
}

// disturbNewLease causes a new lease, and aims a fault at the time before its home has confirmed it.
func (w *failoverSwarm) disturbNewLease() {
	w.setUnreliable(w.rng.IntN(2) == 0)
	w.oneOf(w.addService, w.addVolume, func() { w.updateNode(w.witness.id, swarmv1.NodeSpec_DRAIN, "") }, func() {
		w.setFailover("manual")
		time.Sleep(w.upTo(10 * time.Second))
		w.setFailover(w.site.failover)
	})
	w.aimAtLease(localvolume.Offered, w.upTo(15*time.Second))
	w.oneOf(w.elect, w.anyFault, func() { w.isolate(w.witness) }, func() {})
	w.lose(w.home)
	time.Sleep(maxOutage)
	w.oneOf(w.failOver, func() {})
}

// disturbNewLength takes the home away around a change of the length of its lease. The home may be alive, and may have a
// renewal of the former length.
func (w *failoverSwarm) disturbNewLength() {
	w.setUnreliable(w.rng.IntN(2) == 0)
	w.oneOf(w.changeLength, func() { w.changeLength(); time.Sleep(w.upTo(10 * time.Second)); w.changeLength() })
	w.oneOf(func() {}, func() {
		w.aim("a new length", w.upTo(5*time.Second), func(view *store.View) bool {
			return slices.ContainsFunc(records.Leases(view), func(l *localvolume.Lease) bool { return l.FormerLength > 0 })
		})
	})
	w.lose(w.home)
	w.oneOf(w.elect, w.changeLength, w.flap, func() {})
	time.Sleep(maxOutage)
}

// changeLength changes the length of the lease, with the label or with a restart of skep on the home.
func (w *failoverSwarm) changeLength() {
	w.oneOf(func() { w.setFailover(pick(w.simulatedSwarm, failoverValues()...)) }, func() {
		w.stopSkep(w.home)
		time.Sleep(w.upTo(3 * time.Second))
		w.home.startAgent()
	})
}

// stopSkep ends skep on a node as a restart does.
func (w *failoverSwarm) stopSkep(n *node) {
	w.transcript.logf("skep on %s stops", n.id)
	w.site.locked(func() { w.site.longestLease = max(w.site.longestLease, localvolume.LeaseTime) })
	_ = n.fenced.keeper.PrepareRestart(n.fenced.process) // it fails without a leader, and skep stops all the same
	n.stopAgent()
}

// lengthOf returns the length of the lease for a value of skep.failover.
func lengthOf(failover string) time.Duration {
	length, _ := time.ParseDuration(failover) // it is zero for the other values
	return cmp.Or(length, localvolume.LeaseTime)
}

// disturbDeploy takes the home away just after a task has begun to write to a new volume.
func (w *failoverSwarm) disturbDeploy() {
	w.setUnreliable(true)
	old := w.rules.truth()
	w.addVolume()
	w.aim("a deploy", 10*time.Second, func(view *store.View) bool {
		return slices.ContainsFunc(slices.Collect(view.Tasks.All()), func(t *swarmv1.Task) bool {
			return old.Tasks.Get(t.GetId()) == nil && t.GetStatus().GetState() >= swarmv1.TaskState_PREPARING
		})
	})
	time.Sleep(w.upTo(time.Second))
	w.lose(w.home)
	time.Sleep(maxOutage)
}

func (w *failoverSwarm) randomFaults() {
	w.setUnreliable(true)
	for range 6 {
		w.oneOf(w.anyFault, w.anyFault, w.bringBack, func() { w.lose(w.holder(w.firstRecord())) })
		time.Sleep(w.upTo(pick(w.simulatedSwarm, time.Second, 10*time.Second, maxOutage)))
	}
}

func (w *failoverSwarm) anyFault() {
	w.oneOf(w.elect, w.loseMajority, w.slowDown, w.resetConnections, w.restartAgent, w.failEngine, w.endTask, w.cutOff,
		w.addService, w.addVolume, w.failOver, w.failRounds, w.damageCopies, w.drain, w.breakDisk,
		func() { w.stopEngine(w.home) },
		func() { w.home.engine.fail(true); w.endTask() },
		func() { w.lose(w.witness) },
		func() { w.reboot(w.node()) },
		func() { w.isolate(w.home); w.isolate(w.witness) },
		func() { w.setFailover(pick(w.simulatedSwarm, "manual", w.site.failover)) },
		w.changeLength, w.hangLog,
		func() { w.hangStandbys(w.witness) },
		func() {
			leader, _ := w.log.leading()
			w.transcript.logf("%s is cut off from the leader", w.home.id)
			w.network.partition(w.home.id, leader.id, true)
		},
		func() {
			n := w.node()
			w.transcript.logf("the managers cannot call %s", n.id)
			for _, m := range w.managers {
				w.network.block(m.id, n.id)
			}
		},
	)
	w.storage.checkConnections()
}

// aim returns true a moment after the store has reached some state, or false after the limit.
func (w *failoverSwarm) aim(what string, limit time.Duration, isReached func(*store.View) bool) bool {
	var last *store.View
	for end := time.Now().Add(limit); time.Now().Before(end); time.Sleep(w.upTo(100 * time.Millisecond)) {
		view := w.rules.truth()
		if view != last && isReached(view) {
			w.site.locked(func() { w.site.counts["aims at "+what]++ })
			return true
		}
		last = view
	}
	return false
}

func (w *failoverSwarm) aimAtLease(state localvolume.LeaseState, limit time.Duration) bool {
	return w.aim("a lease that is "+string(state), limit, func(view *store.View) bool {
		return slices.ContainsFunc(records.Leases(view), func(l *localvolume.Lease) bool { return l.State == state })
	})
}

// setUnreliable sets whether requests to nodes may take seconds, and proposals may be refused.
func (w *failoverSwarm) setUnreliable(is bool) {
	w.site.locked(func() { w.site.faulty = is })
	w.log.mu.Lock()
	defer w.log.mu.Unlock()
	w.log.reliable = !is
}

// lose causes one of the faults after which a node counts as down.
func (w *failoverSwarm) lose(n *node) {
	pick(w.simulatedSwarm, w.cutPower, w.cutAll, w.isolate, w.cutOneWay, w.kill, w.hang)(n)
}

// cutAll cuts a node off from the managers and from the other nodes.
func (w *failoverSwarm) cutAll(n *node) {
	w.transcript.logf("%s reaches no other node", n.id)
	for _, other := range w.nodes {
		w.network.partition(n.id, other.id, true)
	}
	w.isolate(n)
}

// cutOneWay leaves the requests of managers to a node intact. The node may also miss the answers of its witness.
func (w *failoverSwarm) cutOneWay(n *node) {
	w.transcript.logf("%s cannot call the managers", n.id)
	for _, m := range w.managers {
		w.network.block(n.id, m.id)
	}
	w.network.block(w.node().id, n.id)
}

func (w *failoverSwarm) stopEngine(n *node) {
	w.transcript.logf("the engine of %s stops with its containers", n.id)
	n.engine.fail(true)
	n.engine.killAll()
}

func (w *failoverSwarm) kill(n *node) {
	w.transcript.logf("skep on %s is killed", n.id)
	n.stopAgent()
}

func (w *failoverSwarm) hang(n *node) {
	w.transcript.logf("skep on %s hangs", n.id)
	n.fenced.setHanging(true)
	w.cutAll(n)
}

// bringBack lets all nodes run and reach each other.
func (w *failoverSwarm) bringBack() {
	w.repair()
	for _, n := range w.nodes {
		n.fenced.setHanging(false)
	}
	w.storage.checkConnections()
}

// flap brings the home back for a moment.
func (w *failoverSwarm) flap() {
	w.bringBack()
	w.network.reset((*connection).isSilent)
	time.Sleep(w.upTo(10 * time.Second))
	w.lose(w.home)
}

func (w *failoverSwarm) loseMajority() {
	w.withoutMajority(func() { time.Sleep(w.upTo(maxOutage)) })
}

// withoutMajority calls during while the managers have no leader.
func (w *failoverSwarm) withoutMajority(during func()) {
	w.transcript.logf("the managers lose their majority")
	w.site.locked(func() { w.site.gaps++ })
	old, _ := w.log.leading()
	w.log.endTerm()
	time.Sleep(w.upTo(2 * time.Second))
	old.stopWhenDeposed()
	during()
	next := w.anyCandidate()
	w.transcript.logf("%s leads now", next.id)
	next.lead(w.log)
}

func (w *failoverSwarm) drain() { w.updateNode(w.home.id, swarmv1.NodeSpec_DRAIN, "") }

// shutDown does what a node does before its machine stops.
func (w *failoverSwarm) shutDown(ctx context.Context, n *node) {
	w.transcript.logf("%s shuts down", n.id)
	n.engine.shutsDown.Store(true)
	defer n.engine.shutsDown.Store(false)
	if n.agent.ShutDown(ctx) == nil {
		n.fenced.keeper.AwaitMoves(ctx)
	}
}

func (w *failoverSwarm) failRounds() {
	w.transcript.logf("%s can make no rounds", w.home.id)
	w.site.locked(func() { w.site.disks[w.home.id].failsRounds = true })
}

// breakDisk lets the probes of the home's disk fail, and perhaps its rounds too.
func (w *failoverSwarm) breakDisk() {
	w.transcript.logf("the disk of %s is broken", w.home.id)
	w.site.locked(func() { w.site.disks[w.home.id].isBroken = true })
	w.oneOf(w.failRounds, func() {})
}

func (w *failoverSwarm) damageCopies() {
	w.transcript.logf("the standbys on %s are damaged", w.witness.id)
	w.site.locked(func() {
		for _, round := range w.site.disks[w.witness.id].standbys {
			round.isDamaged = true
		}
	})
}

// addService deploys another service with data of its own.
func (w *failoverSwarm) addService() {
	spec := w.dataService(siteStack)
	spec.Annotations.Labels[skeplabel.Failover] = w.site.failover
	for w.rules.truth().Services.ByName(spec.GetAnnotations().GetName()) == nil {
		w.create(spec)
	}
}

// addVolume gives the first service another volume.
func (w *failoverSwarm) addVolume() {
	name := siteStack + "_" + serviceName(0)
	w.changeService(w.rules.truth().Services.ByName(name), "add a volume to", func(spec *swarmv1.ServiceSpec) {
		c := spec.GetTask().GetContainer()
		volume := fmt.Sprintf("%s_%d", name, len(c.GetMounts()))
		c.Mounts = append(c.Mounts, &swarmv1.Mount{Type: swarmv1.Mount_VOLUME, Source: volume, Target: "/" + volume})
	})
}

// setFailover sets the label skep.failover of all services.
func (w *failoverSwarm) setFailover(value string) {
	w.site.locked(func() { w.site.longestLease = max(w.site.longestLease, lengthOf(value)) })
	for s := range w.rules.truth().Services.All() {
		for ; s.GetSpec().GetAnnotations().GetLabels()[skeplabel.Failover] != value; s = w.rules.truth().Services.Get(s.GetId()) {
			w.changeService(s, "set the failover to "+value+" for", func(spec *swarmv1.ServiceSpec) {
				spec.Annotations.Labels[skeplabel.Failover] = value
			})
			time.Sleep(10 * time.Millisecond)
		}
	}
}

// failOver asks for a failover, as a user does who sees that all data has a standby.
func (w *failoverSwarm) failOver() {
	view := w.rules.truth()
	name := w.firstRecord().Name
	if s := records.StandbyOf(view, name); s == nil || len(s.Tokens) != len(placedOf(view, siteStack)) {
		return
	}
	w.site.locked(func() { w.site.hasAsked = true })
	_ = w.request("fail over "+name, func(ctx context.Context, m *manager) error {
		_, err := volumeapi.New(precheck.Checker{Store: m.store, Engines: m.engines}, nil).FailOver(ctx, &skepv1.FailOverRequest{Volume: name})
		return err
	})
}
