package simulation

import (
	"bufio"
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/testing/longtest"
	"github.com/skep/skep/internal/testing/repeatable"
)

var (
	replay      = flag.Uint64("seed", 0, "live this one life and print its transcript")
	withVolumes = flag.Bool("volumes", true, "with -seed: whether services have volumes")
	combined    = flag.Bool("combined", true, "with -seed or -lives: whether services draw all labels and settings")
	newLives    = flag.Uint64("lives", 0, "live this many new lives, and none of those in testdata")
	onlyVolumes = flag.Bool("only-volumes", false, "with -lives: all lives have volumes, instead of a third")
	firstSeed   = flag.Uint64("first", 0, "with -lives: the seed of the first life")
)

// maxViolations limits how many failures are reported.
const maxViolations = 20

// life determines the events of one simulation.
type life struct {
	seed     uint64
	volumes  bool
	combined bool
}

// outcome is the result of one simulation.
type outcome struct {
	breaches   []string
	transcript string // only if there are breaches, or with -seed
	counts     map[string]int
}

func TestSwarm_keepsInvariantsAndConverges(t *testing.T) {
	if *replay != 0 {
		result := simulate(t, life{*replay, *withVolumes, *combined})
		fmt.Print(result.transcript)
		for _, b := range result.breaches {
			t.Error(b)
		}
		return
	}
	if testing.Short() {
		t.Skip("left out with -short; make test-simulation runs it")
	}
	lives := slices.Concat(
		savedLives(t, "seeds-without-volumes", life{}), savedLives(t, "seeds", life{volumes: true}),
		savedLives(t, "seeds-combined", life{combined: true}),
		savedLives(t, "seeds-combined-with-volumes", life{volumes: true, combined: true}),
	)
	first, count := cmp.Or(*firstSeed, longtest.Seed()), uint64(50)
	if longtest.Enabled() {
		count = 10_000
	}
	if *newLives > 0 {
		lives, count = nil, *newLives
	}
	for i := range count {
		seed := first + i
		l := life{seed, seed%3 == 0, *combined && seed%6 != 0}
		if *onlyVolumes {
			l = life{seed, true, *combined && seed%2 != 0}
		}
		lives = append(lives, l)
	}
	failures, counts := 0, map[string]int{}
	for _, l := range lives {
		result := simulate(t, l)
		for what, n := range result.counts {
			counts[what] += n
		}
		if len(result.breaches) == 0 {
			continue
		}
		path := filepath.Join(os.TempDir(), fmt.Sprintf("skep-simulation-%d.txt", l.seed))
		if err := os.WriteFile(path, []byte(result.transcript), 0o600); err != nil {
			t.Fatal(err)
		}
		t.Errorf("-seed %d -volumes=%v -combined=%v: %s\nthe transcript is in %s; after the fix, add the seed to testdata",
			l.seed, l.volumes, l.combined, result.breaches[0], path)
		if failures++; failures == maxViolations {
			break
		}
	}
	checkCoverage(t, counts)
}

// checkCoverage logs how often some situations have occurred, and fails if the events have missed their aim.
func checkCoverage(t *testing.T, counts map[string]int) {
	for _, what := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%7d %s", counts[what], what)
	}
	usual := []string{
		"moves finished", "runs by the clock", "tasks that wait for a service", "tasks that wait for a release",
		"tasks that made room for their successor", readerStarts, firstStarts, refusedStarts,
		"prunes", "restores", "adopted copies", tasksKept,
	}
	for _, what := range usual {
		if counts[what] == 0 && *combined {
			t.Errorf("there were no %s", what)
		}
	}
	if !longtest.Enabled() {
		return
	}
	for _, phase := range movePhases {
		for _, fault := range []string{cutSource, cutTarget, cutLeader} {
			if counts[hitCounter(fault, phase)] == 0 {
				t.Errorf("there were no %s", hitCounter(fault, phase))
			}
		}
	}
}

// savedLives returns the lives in a file of testdata, which have found a fault before.
func savedLives(t *testing.T, file string, kind life) (lives []life) {
	f, err := os.Open(filepath.Join("testdata", file))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		number, _, _ := strings.Cut(lines.Text(), " ")
		seed, err := strconv.ParseUint(number, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		kind.seed = seed
		lives = append(lives, kind)
	}
	return lives
}

// simulate runs one swarm.
func simulate(t *testing.T, l life) (result outcome) {
	defer repeatable.Start(t, l.seed)()
	synctest.Test(t, func(t *testing.T) {
		w := newSimulatedSwarm(l.seed, t.TempDir)
		w.hasVolumes, w.combined = l.volumes, l.combined
		w.sharesData = l.seed/2%5 == 2 // in pairs, because only odd seeds may be combined
		w.rules.unreliablePulls.Store(true)
		w.injectFaults(time.Duration(15+w.rng.IntN(60)) * time.Second)
		w.rules.unreliablePulls.Store(false)
		w.stopFaults()
		if why := w.until(w.convergenceLimit(), w.unfinished); why != "" {
			w.rules.violation("the swarm does not become what it should be: %s", why)
		}
		// Tasks move to other nodes now, and the leader changes meanwhile.
		time.Sleep(32 * time.Second)
		w.elect()
		time.Sleep(time.Minute)
		if why := w.until(15*time.Minute, w.unsettled); why != "" {
			w.rules.violation("the swarm does not become what it should be after tasks have moved: %s", why)
		}
		for w.log.committedStore.View().Services.Len() > 0 {
			for s := range w.log.committedStore.View().Services.All() {
				w.remove(s)
			}
		}
		if why := w.until(5*time.Minute, w.leftovers); why != "" {
			w.rules.violation("something is left of removed services: %s", why)
		}
		w.stop()
		maps.Copy(w.storage.counts, w.rules.counts)
		result = outcome{breaches: w.rules.breaches, counts: w.storage.counts}
		if len(result.breaches) > 0 || *replay != 0 {
			result.transcript = w.transcript.String()
		}
	})
	return result
}
