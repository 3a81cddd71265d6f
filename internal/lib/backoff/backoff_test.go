package backoff_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
)

func delays(b *backoff.Backoff, n int) (all []time.Duration) {
	for range n {
		all = append(all, b.Next())
	}
	return all
}

func TestNext_doublesUpToTheMaximumAndStartsAgainAfterReset(t *testing.T) {
	b := backoff.Backoff{Min: 10, Max: 50}
	for _, when := range []string{"at first", "after a reset"} {
		if got, want := delays(&b, 5), []time.Duration{10, 20, 40, 50, 50}; !slices.Equal(got, want) {
			t.Errorf("delays %s are %v, want %v", when, got, want)
		}
		b.Reset()
	}
}

func TestNext_isTheMinimumWithoutRoomToGrow(t *testing.T) {
	for _, most := range []time.Duration{0, 5, 10} {
		b := backoff.Backoff{Min: 10, Max: most}
		if got, want := delays(&b, 3), []time.Duration{10, 10, 10}; !slices.Equal(got, want) {
			t.Errorf("delays with a maximum of %d are %v, want %v", most, got, want)
		}
	}
}

func TestNext_keepsJitterWithinItsPartOfTheDelay(t *testing.T) {
	for _, test := range []struct {
		jitter      float64
		least, most time.Duration
	}{{0.5, 50, 100}, {1, 0, 100}} {
		seen := map[time.Duration]bool{}
		b := backoff.Backoff{Min: 100, Jitter: test.jitter}
		for _, d := range delays(&b, 10_000) {
			if seen[d] = true; d < test.least || d > test.most {
				t.Fatalf("a delay with jitter %v is %d, want %d to %d", test.jitter, d, test.least, test.most)
			}
		}
		if want := int(test.most - test.least + 1); len(seen) != want {
			t.Errorf("jitter %v: got %d different delays, want %d", test.jitter, len(seen), want)
		}
	}
}

func TestNext_doublesFromTheDelayBeforeJitter(t *testing.T) {
	b := backoff.Backoff{Min: 1000, Max: 64_000, Jitter: 0.1}
	for i, d := range delays(&b, 7) {
		if full := time.Duration(1000 << i); d > full || d < full-full/10 {
			t.Errorf("delay %d is %d, want at most a tenth less than %d", i, d, full)
		}
	}
}

func TestWait_takesAsLongAsTheNextDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := backoff.Backoff{Min: time.Second, Max: 3 * time.Second}
		began := time.Now()
		for _, want := range []time.Duration{1, 3, 6, 9} {
			if err := b.Wait(t.Context()); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); took != want*time.Second {
				t.Errorf("%v have passed, want %v", took, want*time.Second)
			}
		}
	})
}

func TestWait_endsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		b := backoff.Backoff{Min: time.Hour}
		began := time.Now()
		if err := b.Wait(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Wait returned %v, want the context's error", err)
		}
		if took := time.Since(began); took != time.Second {
			t.Errorf("Wait returned after %v, want 1s", took)
		}
		if err := backoff.Sleep(ctx, 0); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Sleep returned %v after the context's end", err)
		}
	})
}
