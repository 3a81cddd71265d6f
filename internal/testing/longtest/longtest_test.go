package longtest

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// failing is a test that fails on request and records its log.
type failing struct {
	testing.TB
	failed bool
	logged []string
}

func (f *failing) Name() string            { return "TestX" }
func (f *failing) Failed() bool            { return f.failed }
func (f *failing) Logf(_ string, a ...any) { f.logged = append(f.logged, a[0].(string)) }

func TestSeeds_areTheSameUnlessTheRunIsLong(t *testing.T) {
	t.Setenv(longVar, "")
	t.Setenv(seedVar, "")
	if got := slices.Collect(Seeds(t, 3, 1000)); !slices.Equal(got, []uint64{1, 2, 3}) {
		t.Errorf("usually: %v", got)
	}
	t.Setenv(longVar, "1")
	one, other := slices.Collect(Seeds(t, 3, 1000)), slices.Collect(Seeds(t, 3, 1000))
	if len(one) != 1000 || slices.Equal(one, other) {
		t.Errorf("%d seeds in the long run, from %d and from %d", len(one), one[0], other[0])
	}
}

func TestSeeds_logHowToRepeatAFailure(t *testing.T) {
	t.Setenv(longVar, "1")
	t.Setenv(seedVar, "")
	f := &failing{TB: t}
	var last uint64
	for seed := range Seeds(f, 3, 1000) {
		last, f.failed = seed, seed%10 == 0
	}
	want := "=" + strconv.FormatUint(last, 10) + " go test -count=1 -run '^TestX$' github.com/skep/skep/internal/testing/longtest"
	if last%10 != 0 || len(f.logged) != 1 || !strings.HasSuffix(f.logged[0], want) {
		t.Fatalf("after seed %d: %q, want …%s", last, f.logged, want)
	}
	t.Setenv(seedVar, strconv.FormatUint(last, 10))
	if got := slices.Collect(Seeds(t, 3, 1000)); !slices.Equal(got, []uint64{last}) {
		t.Errorf("Seeds with the variable %d: got %v", last, got)
	}
}

func TestCheck_triesTheSameCasesEachTime(t *testing.T) {
	t.Setenv(longVar, "")
	var tried [2][]int
	for i := range tried {
		Check(t, func(t *rapid.T) { tried[i] = append(tried[i], rapid.Int().Draw(t, "n")) })
	}
	if len(tried[0]) == 0 || !slices.Equal(tried[0], tried[1]) {
		t.Errorf("two calls of Check drew different cases: %v, then %v", tried[0], tried[1])
	}
}
