package simulation

import (
	"bufio"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/testing/longtest"
)

var replay = flag.Uint64("seed", 0, "live this one life and print its transcript")

// maxViolations limits how many failures are reported.
const maxViolations = 20

func TestSwarm_keepsInvariantsAndConverges(t *testing.T) {
	if *replay != 0 {
		breaches, transcript := simulate(t, *replay)
		fmt.Print(transcript)
		for _, b := range breaches {
			t.Error(b)
		}
		return
	}
	seeds := savedSeeds(t)
	first, lives := longtest.Seed(), uint64(50)
	if longtest.Enabled() {
		lives = 10_000
	}
	for i := range lives {
		seeds = append(seeds, first+i)
	}
	failures := 0
	for _, seed := range seeds {
		breaches, transcript := simulate(t, seed)
		if len(breaches) == 0 {
			continue
		}
		path := filepath.Join(os.TempDir(), fmt.Sprintf("skep-simulation-%d.txt", seed))
		if err := os.WriteFile(path, []byte(transcript), 0o600); err != nil {
			t.Fatal(err)
		}
		t.Errorf("-seed %d: %s\nthe transcript is in %s; after the fix, add the seed to testdata/seeds", seed, breaches[0], path)
		if failures++; failures == maxViolations {
			break
		}
	}
}

// savedSeeds returns the seeds that have found a fault before.
func savedSeeds(t *testing.T) (seeds []uint64) {
	f, err := os.Open("testdata/seeds")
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
		seeds = append(seeds, seed)
	}
	return seeds
}

// simulate runs one swarm, and returns the violations, and the transcript if there are any.
func simulate(t *testing.T, seed uint64) (breaches []string, transcript string) {
	synctest.Test(t, func(t *testing.T) {
		w := newSimulatedSwarm(seed, t.TempDir)
		w.injectFaults(time.Duration(15+w.rng.IntN(60)) * time.Second)
		w.stopFaults()
		if why := w.until(15*time.Minute, w.unfinished); why != "" {
			w.rules.violation("the swarm does not become what it should be: %s", why)
		}
		// Tasks move to other nodes now, and the leader changes meanwhile.
		time.Sleep(32 * time.Second)
		w.elect()
		time.Sleep(time.Minute)
		if why := w.until(15*time.Minute, w.unfinished); why != "" {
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
		breaches = w.rules.breaches
		if len(breaches) > 0 || *replay != 0 {
			transcript = w.transcript.String()
		}
	})
	return breaches, transcript
}
