package simulation

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/skep/skep/internal/testing/longtest"
	"github.com/skep/skep/internal/testing/repeatable"
)

var repeats = flag.Int("repeats", 3, "check for this many seeds that each gives the same run every time")

func TestSwarm_livesTheSameLifeForTheSameSeed(t *testing.T) {
	if !repeatable.Enabled() {
		t.Skip("needs the overlay of internal/testing/repeatable; make test-simulation runs it")
	}
	for seed := range longtest.Seeds(t, *repeats, 200) {
		l := life{seed: seed, volumes: seed%3 != 0, combined: true}
		first := transcriptOf(t, l)
		if diff := firstDifference(first, transcriptOf(t, l)); diff != "" {
			t.Errorf("-seed %d -volumes=%v differs the second time, %s", l.seed, l.volumes, diff)
		}
		if diff := firstDifference(first, transcriptInNewProcess(t, l)); diff != "" {
			t.Errorf("-seed %d -volumes=%v differs in a new process, %s", l.seed, l.volumes, diff)
		}
	}
}

// transcriptOf simulates a life as with -seed, which keeps the transcript.
func transcriptOf(t *testing.T, l life) string {
	*replay = l.seed
	defer func() { *replay = 0 }()
	return simulate(t, l).transcript
}

// transcriptInNewProcess returns what the test binary prints with -seed, without the result of the test.
func transcriptInNewProcess(t *testing.T, l life) string {
	binary, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), binary, "-test.run=^TestSwarm_keepsInvariantsAndConverges$",
		"-test.timeout=5m", fmt.Sprint("-seed=", l.seed), fmt.Sprint("-volumes=", l.volumes)).CombinedOutput()
	// A life that breaks an invariant must repeat, too.
	if text, _, failed := strings.Cut(string(out), "--- FAIL: "); failed {
		return text
	}
	if err != nil {
		t.Fatalf("seed %d in a new process: %v\n%s", l.seed, err, out)
	}
	return strings.TrimSuffix(string(out), "PASS\n")
}

// firstDifference describes the first line in which two transcripts differ. It returns "" if they are equal.
func firstDifference(a, b string) string {
	if a == b {
		return ""
	}
	linesA, linesB := strings.Split(a, "\n"), strings.Split(b, "\n")
	i := 0
	for i < min(len(linesA), len(linesB))-1 && linesA[i] == linesB[i] {
		i++
	}
	return fmt.Sprintf("from line %d:\n%s\n%s", i+1, linesA[i], linesB[i])
}
