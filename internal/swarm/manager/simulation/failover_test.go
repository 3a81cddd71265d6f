package simulation

import (
	"context"
	"flag"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/failover"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/testing/repeatable"
)

var failoverLives = flag.Uint64("failover-lives", 0, "live this many lives with automatic failovers, from the seed -first on")

const (
	siteStack = "blog"
	// maxOutage is the longest outage after the loss of a home.
	maxOutage = 90 * time.Second
	// maxInterruption is the longest outage during a planned stop. A simulated container may take 10 seconds to stop.
	maxInterruption = 15 * time.Second
	// shortFault is the length of an upgrade of skep, or of a short cut.
	shortFault = 20 * time.Second
	// absenceMemory is how long the absences of a home add up.
	absenceMemory = 5 * time.Minute
)

// failoverValues returns the values of skep.failover that the lives have.
func failoverValues() []string {
	return []string{skeplabel.FailoverAuto, "10s", skeplabel.FailoverAuto, "15s", "55s"}
}

func TestFailover_keepsItsRules(t *testing.T) {
	if testing.Short() {
		t.Skip("left out with -short")
	}
	all := series{name: "failover", chosen: *failoverLives, usual: 70, long: 5000}
	all.wanted = []string{
		switched, vouched, reopened, "automatic moves finished", removedLeft, "failovers of volumes without a loss", hungLogs, hungStandbys,
	}
	all.run(t, func(seed uint64) outcome {
		return simulateFailovers(t, seed, failoverValues()[seed%uint64(len(failoverValues()))], (*failoverSwarm).anyEpisode)
	})
}

func TestFailover_outlastsALostMajorityJustAfterTheHomeHasReturned(t *testing.T) {
	result := simulateFailovers(t, 1, skeplabel.FailoverAuto, func(w *failoverSwarm) {
		w.expect("a lost majority after a return", 0, false, func() {
			w.kill(w.home)
			wasRevoked := w.aimAtLease(localvolume.Revoked, shortFault)
			time.Sleep(time.Second)
			w.home.startAgent()
			if !wasRevoked || !w.aimAtLease(localvolume.Held, shortFault) {
				w.rules.violation("the lease was not revoked and held again")
			}
			time.Sleep(300 * time.Millisecond) // for a call to the witness, and its question
			w.withoutMajority(func() { time.Sleep(2 * localvolume.LeaseTime) })
			w.settle()
		})
	})
	if len(result.breaches) > 0 {
		t.Errorf("%s\n%s", result.breaches[0], result.transcript)
	}
}

func TestFailover_goesOnWhenAUserGivesTheHomeUp(t *testing.T) {
	for seed := range uint64(12) {
		result := simulateSite(t, seed, failoverValues()[seed%2], func(w *failoverSwarm) {
			if w.settle() {
				w.giveHomeUp()
			}
		})
		if len(result.breaches) > 0 {
			t.Fatalf("seed %d: %s\n%s", seed, result.breaches[0], result.transcript)
		}
	}
}

func simulateFailovers(t *testing.T, seed uint64, failover string, runEpisode func(*failoverSwarm)) outcome {
	return simulateSite(t, seed, failover, func(w *failoverSwarm) {
		for ; w.settle() && w.episodes < 2; w.episodes++ {
			time.Sleep(w.upTo(10 * time.Second))
			runEpisode(w)
		}
		w.await(w.site.untold)
	})
}

// simulateSite deploys the site with a value of skep.failover, and calls live while clients write to it.
func simulateSite(t *testing.T, seed uint64, failover string, live func(*failoverSwarm)) outcome {
	return simulateWithLeases(t, seed, minNodes, func(w *failoverSwarm) {
		w.site.locked(func() {
			w.site.failover = failover
			w.site.lease = lengthOf(failover)
			w.site.longestLease = w.site.lease
		})
		for range pick(w.simulatedSwarm, 1, 1, 2) {
			w.addService()
		}
		live(w)
	})
}

// simulateWithLeases calls live in an empty swarm whose nodes have fences, while clients write to all tasks with data.
func simulateWithLeases(t *testing.T, seed uint64, maxNodes int, live func(*failoverSwarm)) (result outcome) {
	defer repeatable.Start(t, seed)()
	synctest.Test(t, func(t *testing.T) {
		w := newFailoverSwarm(seed, maxNodes, t.TempDir)
		ctx, cancel := context.WithCancel(t.Context())
		var clients sync.WaitGroup
		clients.Go(func() { w.site.runClients(ctx) })
		w.await(w.unfinished)
		live(w)
		cancel()
		clients.Wait()
		w.stop()
		result = outcome{breaches: w.rules.breaches, counts: w.storage.counts}
		if len(result.breaches) > 0 {
			result.transcript = w.transcript.String()
		}
	})
	return result
}

// failoverSwarm is a swarm with one stack that fails over by itself. Its life is a series of episodes.
type failoverSwarm struct {
	*simulatedSwarm

	site          *site
	home, witness *node // at the start of the episode
	episodes      int   // so far
}

func newFailoverSwarm(seed uint64, maxNodes int, dir func() string) *failoverSwarm {
	s := &site{
		engines: map[string]*fencedEngine{}, acknowledged: map[string][]*write{},
		withData: map[string]bool{}, unprotected: map[string]bool{},
		failover: skeplabel.FailoverAuto, lease: localvolume.LeaseTime, longestLease: localvolume.LeaseTime,
	}
	w := newSimulatedSwarm(seed, dir, func(w *simulatedSwarm) {
		s.storage = w.storage
		w.storage.site = s
		w.nodes = w.nodes[:min(len(w.nodes), maxNodes)]
		maps.DeleteFunc(s.disks, func(id string, _ *disk) bool { return w.nodeByID(id) == nil })
		runDir := dir()
		for _, n := range w.nodes {
			n.fenced = &fencedEngine{
				engine: n.engine, swarm: w, site: s, file: filepath.Join(runDir, n.id),
				fences: map[string]time.Time{}, admitted: map[string]bool{}, descriptionChanged: wake.New(),
			}
			s.engines[n.id] = n.fenced
		}
	})
	return &failoverSwarm{simulatedSwarm: w, site: s}
}

func (w *failoverSwarm) oneOf(events ...func()) { pick(w.simulatedSwarm, events...)() }

// count notes that the life has had some situation.
func (w *failoverSwarm) count(what string) { w.site.locked(func() { w.site.counts[what]++ }) }

func (w *failoverSwarm) anyEpisode() {
	w.oneOf(w.harmlessFault, w.singleLoss, w.plannedStop, w.badCopy, w.brokenDisk, w.unsteadyHome, w.powerCutOfAll, w.disturbHandover,
		w.stoppedEngine, w.hungDisks,
		w.disturbFailover, w.disturbFailover, w.disturbPlannedStop, w.disturbNewLease, w.disturbDeploy, w.disturbNewLength, w.randomFaults)
}

// settle ends all faults, and reports whether the site then becomes ready for the next episode. It does not if
// a deploy has given it a second home.
func (w *failoverSwarm) settle() bool {
	w.setUnreliable(false)
	w.bringBack()
	w.stopFaults()
	w.setFailover(w.site.failover)
	repaired := time.Now()
	why := w.until(5*time.Minute, func(view *store.View) string {
		if why := w.site.unserved(view); why != "" {
			return why
		}
		return w.unprotected(view, repaired)
	})
	if why != "" {
		w.rules.violation("the site does not recover: %s", why)
		return false
	}
	l := records.Leases(w.rules.truth())[0]
	w.home = w.nodeByID(l.Home.ID)
	w.witness = w.nodeByID(l.Witness.ID)
	w.transcript.logf("the site is protected: its home is %s, and its standby on %s", w.home.id, w.witness.id)
	return len(l.Volumes) == len(placedOf(w.rules.truth(), siteStack))
}

// unprotected returns "" if all data has a held lease, and its fences and its copy have been renewed since some time.
func (w *failoverSwarm) unprotected(view *store.View, since time.Time) (why string) {
	for n := range view.Nodes.All() {
		if n.GetStatus().GetState() != swarmv1.NodeStatus_READY || !tasks.NodeKeepsTasks(n) {
			return n.GetId() + " is not ready"
		}
	}
	for t := range view.Tasks.All() {
		if !tasks.Ended(t) && !tasks.Serves(t) && (tasks.Wanted(t) || tasks.Occupies(t)) {
			return taskName(t) + " starts or stops"
		}
	}
	for _, r := range placedOf(view, siteStack) {
		l := records.LeaseOf(view, r.Name)
		if l == nil || l.State != localvolume.Held || l.Home.ID != r.Node.ID || r.Move != nil {
			return r.Name + " has no held lease"
		}
		if l.Longest() != w.site.lease {
			return r.Name + " has a lease of another length"
		}
		if s := records.StandbyOf(view, r.Name); s == nil || s.ID != l.Standby || s.Time.Before(since) {
			return r.Name + " has no new copy"
		}
		if o := failover.CheckTakeovers(view, time.Now()).Of(r.Name).Obstacle; o != nil {
			return o.Reason
		}
	}
	w.site.locked(func() {
		for _, e := range w.site.engines {
			for _, t := range e.runs() {
				if e.fences[t.GetId()].Before(since.Add(w.site.lease)) {
					why = taskName(t) + " has no renewed fence"
				}
			}
		}
	})
	return why
}

// expect runs an episode, and checks its outage and whether it has given up writes.
func (w *failoverSwarm) expect(what string, limit time.Duration, failsOver bool, episode func()) {
	w.transcript.logf("episode: %s", what)
	w.site.locked(func() {
		w.site.outage = 0
		w.site.failovers = 0
	})
	episode()
	w.site.locked(func() {
		w.site.counts["episodes with "+what]++
		if w.site.outage > limit || failsOver != (w.site.failovers > 0) {
			w.rules.violation("%s has led to an outage of %v, and to %d failovers", what, w.site.outage, w.site.failovers)
		}
	})
}

// harmlessFault causes a fault that must not interrupt the site.
func (w *failoverSwarm) harmlessFault() {
	w.forgetAbsences()
	outlastLease := func() { time.Sleep(time.Minute + w.upTo(time.Minute)) }
	upgrade := func() {
		n := pick(w.simulatedSwarm, w.home, w.witness)
		w.stopSkep(n)
		time.Sleep(w.upTo(shortFault))
		n.startAgent()
	}
	// A short lease outlasts only a part of shortFault, unless a leader has extended it for a restart.
	blip := func() { time.Sleep(w.upTo(min(shortFault, (w.site.lease-8*time.Second)/2))) }
	crash := func() {
		n := pick(w.simulatedSwarm, w.home, w.witness)
		w.kill(n)
		blip()
		n.startAgent()
	}
	w.expect("a harmless fault", 0, false, func() {
		w.oneOf(
			func() { w.elect(); upgrade(); w.elect() },
			func() { upgrade(); upgrade(); crash() },
			func() { w.cutAll(w.home); blip() },
			func() { w.home.engine.fail(true); time.Sleep(shortFault) },
			func() { w.lose(w.witness); outlastLease() },
			func() { w.withoutMajority(outlastLease) },
			func() { w.withoutMajority(func() { crash(); outlastLease() }) },
			func() { w.isolate(w.home); w.isolate(w.witness); outlastLease() },
			func() { w.setFailover("manual"); time.Sleep(10 * time.Second); w.cutAll(w.home); outlastLease() },
		)
		w.settle()
	})
}

// forgetAbsences waits until the faults of earlier episodes no longer count against the home.
func (w *failoverSwarm) forgetAbsences() {
	if w.episodes > 0 {
		time.Sleep(absenceMemory)
	}
}

// brokenDisk breaks the disk of the home, which stays up.
func (w *failoverSwarm) brokenDisk() {
	w.outlastRetryDelay()
	w.expect("a broken disk", maxInterruption+30*time.Second, true, func() {
		w.breakDisk()
		w.awaitServiceOn(w.witness, maxOutage)
	})
}

// unsteadyHome cuts the home off again and again, each time for less than it takes its lease to expire.
func (w *failoverSwarm) unsteadyHome() {
	w.outlastRetryDelay()
	w.expect("a home that keeps losing its network", 2*maxOutage, true, func() {
		for i := 0; i < 5 && w.firstRecord().Node.ID == w.home.id; i++ {
			w.cutAll(w.home)
			time.Sleep(45 * time.Second)
			w.bringBack()
			w.network.reset((*connection).isSilent)
			time.Sleep(5*time.Second + w.upTo(10*time.Second))
		}
		w.awaitServiceOn(w.witness, maxOutage)
	})
}

// powerCutOfAll switches all machines off for long. The home does not return with the others.
func (w *failoverSwarm) powerCutOfAll() {
	w.expect("a power cut of all machines", 2*time.Hour, true, func() {
		for _, n := range w.nodes {
			w.cutPower(n)
		}
		w.withoutMajority(func() { time.Sleep(3*time.Minute + w.upTo(5*time.Minute)) })
		for _, n := range w.nodes {
			if n != w.home {
				time.Sleep(w.upTo(10 * time.Second))
				n.startAgent()
			}
		}
		w.awaitServiceOn(w.witness, 2*maxOutage)
	})
}

// outlastRetryDelay waits for as long as a failed move holds back the next one.
func (w *failoverSwarm) outlastRetryDelay() {
	time.Sleep(time.Until(records.RetryAt(w.firstRecord(), time.Now())))
}

// lossLimit returns the longest outage after the loss of the home.
func (w *failoverSwarm) lossLimit() time.Duration {
	if w.site.failover == skeplabel.FailoverAuto {
		return maxOutage
	}
	// A home that still reaches its witness is renewed until the leader has missed its heartbeats.
	period := w.rules.truth().Cluster().GetSpec().GetDispatcher().GetHeartbeatPeriod().AsDuration()
	return w.site.lease + 6*max(period, time.Second) + 19*time.Second
}

// singleLoss takes the home away, which may also be the machine of the leader.
func (w *failoverSwarm) singleLoss() {
	target := w.witness
	limit := w.lossLimit()
	w.expect("the loss of the home", limit, true, func() {
		lost := time.Now()
		w.lose(w.home)
		w.oneOf(w.elect, func() {})
		w.awaitServiceOn(target, limit-time.Since(lost))
	})
	w.expect("the return of a former home", 0, false, func() { w.settle() })
}

// stoppedEngine stops the engine of the home with its containers. That must take no longer than the loss of the machine.
func (w *failoverSwarm) stoppedEngine() {
	w.outlastRetryDelay()
	limit := w.lossLimit()
	w.expect("a stopped engine", limit, true, func() {
		w.stopEngine(w.home)
		w.awaitServiceOn(w.witness, limit)
	})
}

// giveHomeUp demotes and removes a lost home at any moment of its failover. The home may be alive, and may still reach the
// witness. This episode ends a life, because the home never returns.
func (w *failoverSwarm) giveHomeUp() {
	pause := func() {
		time.Sleep(pick(w.simulatedSwarm, 0, w.upTo(5*time.Second), w.upTo(30*time.Second)))
		w.oneOf(w.elect, func() {})
	}
	pick(w.simulatedSwarm, w.cutPower, w.cutAll, w.isolate, w.kill)(w.home)
	pause()
	// The simulated managers are no nodes. After the demotion of a real one, the witness is needed for the majority.
	w.countAsManager(w.witness)
	pause()
	w.removeNode(w.home)
	pause()
	w.awaitServiceOn(w.witness, maxOutage)
}

// countAsManager gives a node the role of a manager in the store.
func (w *failoverSwarm) countAsManager(n *node) {
	w.requestUntilDone("make "+n.id+" a manager", func(ctx context.Context, m *manager) error {
		return m.store.Update(ctx, func(tx *store.Tx) error {
			stored := proto.CloneOf(tx.Nodes.Get(n.id))
			stored.Role = swarmv1.NodeRole_MANAGER
			stored.Spec.DesiredRole = swarmv1.NodeRole_MANAGER
			return tx.Update(stored)
		})
	})
}

// plannedStop drains the home, or shuts it down. checkMove notices a lost write.
func (w *failoverSwarm) plannedStop() {
	w.outlastRetryDelay()
	w.expect("a planned stop", maxInterruption, false, func() {
		w.oneOf(w.drain, func() { w.shutDown(context.Background(), w.home); w.cutPower(w.home) })
		w.awaitServiceOn(w.witness, time.Minute)
	})
}

// badCopy takes the home away while its copy is stale or damaged. A home that has kept its power goes on with its tasks.
func (w *failoverSwarm) badCopy() {
	w.forgetAbsences()
	w.expect("a bad copy", time.Hour, false, func() {
		w.failRounds()
		w.oneOf(func() { time.Sleep(staleAfter + 5*time.Second) }, func() { time.Sleep(2 * time.Second); w.damageCopies() })
		w.lose(w.home)
		time.Sleep(maxOutage)
		if l := records.LeaseOf(w.rules.truth(), w.firstRecord().Name); l == nil || l.Error == "" {
			w.rules.violation("the lease does not say why there is no failover: %+v", l)
		}
		survivors := w.home.engine.Running()
		w.settle()
		for _, id := range survivors {
			if !slices.Contains(w.home.engine.Running(), id) {
				w.rules.violation("task %.5s was not replaced, and does not go on", id)
			}
		}
	})
}

func (w *failoverSwarm) awaitServiceOn(n *node, limit time.Duration) {
	why := w.until(limit-time.Second, func(view *store.View) string {
		if len(n.engine.Running()) == 0 {
			return "nothing runs there"
		}
		return w.site.unserved(view)
	})
	if why != "" {
		w.rules.violation("the site is not back on %s in time: %s", n.id, why)
	}
}

func (w *failoverSwarm) firstRecord() *localvolume.Record {
	return placedOf(w.rules.truth(), siteStack)[0]
}
