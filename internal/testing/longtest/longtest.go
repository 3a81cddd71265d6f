// Package longtest decides what randomized tests try. Usually that is the same every
// time, so that none fails by chance. With SKEP_TEST_LONG=1 it is new and much more.
package longtest

import (
	"flag"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"testing"

	"pgregory.net/rapid"
)

const (
	longVar = "SKEP_TEST_LONG"
	seedVar = "SKEP_TEST_SEED" // the one seed to try
)

// Enabled reports whether this is the long run.
func Enabled() bool { return os.Getenv(longVar) == "1" }

// Only skips the test unless this is the long run.
func Only(t testing.TB) {
	t.Helper()
	if !Enabled() {
		t.Skip("left out without " + longVar + "=1; make test-long runs it")
	}
}

// Seed returns the seed to begin with: 1, or a new one in the long run.
func Seed() uint64 {
	if Enabled() {
		return 1 + rand.Uint64N(1<<40)
	}
	return 1
}

// Seeds yields as many seeds as are usual, or long in the long run. It stops at the first
// with which t fails, and logs how to repeat that.
func Seeds(t testing.TB, usual, long int) iter.Seq[uint64] {
	first, count := Seed(), usual
	if Enabled() {
		count = long
	}
	if given := os.Getenv(seedVar); given != "" {
		seed, err := strconv.ParseUint(given, 10, 64)
		if err != nil {
			t.Fatalf("%s: %v", seedVar, err)
		}
		first, count = seed, 1
	}
	return func(yield func(uint64) bool) {
		seed := first
		defer func() { // also after t.Fatal
			if t.Failed() {
				t.Logf("to repeat: %s", repeat(t.Name(), seed))
			}
		}()
		for ; seed < first+uint64(count); seed++ {
			if !yield(seed) || t.Failed() {
				return
			}
		}
	}
}

func repeat(test string, seed uint64) string {
	where := "."
	if info, ok := debug.ReadBuildInfo(); ok {
		where = strings.TrimSuffix(info.Path, ".test")
	}
	return fmt.Sprintf("%s=%d go test -count=1 -run '^%s$' %s", seedVar, seed, test, where)
}

// Check is rapid.Check with the same cases every time, or with 10,000 new ones in the
// long run. Rapid's own flags and variables go first.
func Check(t testing.TB, property func(*rapid.T)) {
	t.Helper()
	configure()
	rapid.Check(t, property)
}

// configure runs once, since parallel tests read what it sets.
var configure = sync.OnceFunc(func() {
	name, usual, value := "rapid.seed", "0", "1"
	if Enabled() {
		name, usual, value = "rapid.checks", "100", "10000"
	}
	if f := flag.Lookup(name); f.Value.String() == usual {
		if err := f.Value.Set(value); err != nil {
			panic(err)
		}
	}
})
