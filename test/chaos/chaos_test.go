//go:build linux

package chaos_test

import (
	"context"
	"flag"
	"math/rand/v2"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/testing/longtest"
)

var (
	seed       = flag.Uint64("seed", longtest.Seed(), "the seed of the run")
	faultCount = flag.Int("faults", 8, "the least number of faults")
	only       = flag.String("only", "", "a regular expression for the names of the faults to draw")
	failovers  = flag.Bool("failovers", longtest.Enabled(), "force a failover after every third round, which takes minutes")
	keep       = flag.Duration("keep", 0, "how long the lab stays after a failure, to look at it")
)

func TestChaos(t *testing.T) {
	t.Logf("-seed %d", *seed)
	s := newSwarm(t)
	t.Cleanup(func() { s.showFailure(t) })
	random := rand.New(rand.NewPCG(*seed, 0))
	s.deploy(t)
	labtest.Eventually(t, waitLimit, func() error { return s.checkServices(t.Context()) })
	s.client = startClient(t, s.machines)
	s.upgrade(t, random)
	s.startLedger(t)
	if oneOf(random, false, true) {
		s.enableAutolock(t)
	}
	s.checkRecovery(t)

	var faults int
	var slowest time.Duration
	for round := uint64(1); faults < *faultCount; round++ {
		t.Logf("round %d at %s", round, time.Now().Format(time.TimeOnly))
		faults += s.disturb(t, rand.New(rand.NewPCG(*seed, round)))
		took := s.checkRecovery(t)
		t.Logf("recovered after %.1f s", took.Seconds())
		slowest = max(slowest, took)
		if *failovers && round%3 == 1 {
			s.loseLedgerHome(t, random)
			s.checkRecovery(t)
		}
	}
	for _, m := range s.machines {
		labtest.Eventually(t, recoveryLimit, func() error { return s.checkDoctorIsClean(t.Context(), m) })
	}
	t.Logf("%d faults, %d acknowledged writes, slowest recovery %.1f s",
		faults, len(s.client.written()), slowest.Seconds())
}

// disturb starts operations, interrupts them with faults, and ends both. It returns the number of faults.
func (s *swarm) disturb(t *testing.T, random *rand.Rand) (faults int) {
	var undo []func()
	for _, start := range shuffled(random, operations())[:random.IntN(3)] {
		if u := start(s, t, random); u != nil {
			undo = append(undo, u)
		}
	}
	time.Sleep(oneOf(random, 0, 200*time.Millisecond, 2*time.Second))
	drawn := regexp.MustCompile(*only).MatchString
	faults = 1
	switch chance := random.IntN(16); {
	case chance <= 1 && drawn("power cut"):
		s.blackout(t, random)
	case chance == 2 && drawn("new address"):
		s.renumber(t, random)
	default:
		kinds := slices.DeleteFunc(shuffled(random, faultKinds()), func(k faultKind) bool { return !drawn(k.name) })
		if len(kinds) == 0 {
			t.Fatalf("no fault matches -only %s", *only)
		}
		faults = min(oneOf(random, 1, 2, 2), len(kinds))
		s.injectFaults(t, random, kinds[:faults])
	}
	for _, u := range undo {
		u()
	}
	return faults
}

// injectFaults begins a fault of each kind, on different machines, lets them last, and ends them.
func (s *swarm) injectFaults(t *testing.T, random *rand.Rand, kinds []faultKind) {
	var faults []fault
	var ends []func()
	victims := shuffled(random, s.machines)
	for i, kind := range kinds {
		f := fault{faultKind: kind, t: t, swarm: s, on: victims[2*i], peer: victims[2*i+1], random: random}
		t.Logf("fault: %s", f)
		faults, ends = append(faults, f), append(ends, f.begin(f))
		s.checkNamed(t, faults)
	}
	// The longest is enough for a node to count as down.
	time.Sleep(oneOf(random, 0, 2*time.Second, 12*time.Second))
	for _, end := range shuffled(random, ends) {
		end()
	}
}

// showFailure logs the swarm's view after a failure, and keeps the lab for as long as -keep says or until Ctrl-C.
func (s *swarm) showFailure(t *testing.T) {
	if !t.Failed() {
		return
	}
	for _, args := range [][]string{{"node", "ls"}, {"stack", "ps", "--no-trunc", "shop"}} {
		out, err := s.CLI.Output(s.manager().DaemonHost, s.Lab.Dir(), args...)
		t.Logf("docker %v: %v\n%s", args, err, out)
	}
	t.Logf("the lab is in %s", s.Lab.Dir())
	interrupted, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	_ = backoff.Sleep(interrupted, *keep) // either way the lab is removed next
}

func oneOf[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

func shuffled[T any](random *rand.Rand, list []T) []T {
	list = slices.Clone(list)
	random.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}
