package simulation

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/skep/skep/internal/testing/longtest"
)

// series is a number of lives of one kind, with consecutive seeds.
type series struct {
	// name is in the flag -NAME-lives, whose value is chosen.
	name   string
	chosen uint64
	// usual and long are the numbers of lives without that flag, in make ci and in make test-long.
	usual, long uint64
	// wanted has the counts that show that the events have hit their aim.
	wanted []string
}

// run lives each life, and writes the transcripts of those that fail to files.
func (s series) run(t *testing.T, live func(seed uint64) outcome) {
	t.Helper()
	first := cmp.Or(*firstSeed, longtest.Seed())
	count := s.usual
	if longtest.Enabled() {
		count = s.long
	}
	failures := 0
	counts := map[string]int{}
	for seed := first; seed < first+cmp.Or(s.chosen, count) && failures < maxViolations; seed++ {
		result := live(seed)
		for what, n := range result.counts {
			counts[what] += n
		}
		if len(result.breaches) == 0 {
			continue
		}
		failures++
		path := filepath.Join(os.TempDir(), fmt.Sprintf("skep-simulation-%s-%d.txt", s.name, seed))
		if err := os.WriteFile(path, []byte(result.transcript), 0o600); err != nil {
			t.Fatal(err)
		}
		t.Errorf("-first %d -%s-lives 1: %s\nthe transcript is in %s", seed, s.name, result.breaches[0], path)
	}
	for _, what := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%7d %s", counts[what], what)
	}
	for _, what := range s.wanted {
		if counts[what] == 0 && s.chosen == 0 {
			t.Errorf("no life had %q", what)
		}
	}
}
