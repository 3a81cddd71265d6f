package restic

import (
	"context"
	"errors"
	"os"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestAwaitSilence_limitsOnlyTheTimeWithoutWork(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		// step is the work in each sample of the first hour, or of the whole day with isLasting.
		step                          activity
		isLasting, waits, hasNoCounts bool
		want                          time.Duration
	}{
		"a slow transfer":     {step: activity{bytes: 4 << 10}, isLasting: true, want: day},
		"a long computation":  {step: activity{ticks: 50}, isLasting: true, want: day},
		"a transfer stalls":   {step: activity{bytes: 1 << 20}, want: time.Hour + time.Minute},
		"only retries":        {step: activity{bytes: 500}, isLasting: true, want: time.Minute},
		"it waits for skep":   {waits: true, want: day},
		"the kernel is quiet": {hasNoCounts: true, want: day},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), day+time.Second)
			defer cancel()
			job := command{patience: time.Minute, waitsForSkep: new(atomic.Bool)}
			job.waitsForSkep.Store(c.waits)
			began := time.Now()
			var done activity
			isSilent := job.awaitSilence(ctx, func() (activity, error) {
				if c.hasNoCounts {
					return done, errors.ErrUnsupported
				}
				if c.isLasting || time.Since(began) <= time.Hour {
					done = activity{done.bytes + c.step.bytes, done.ticks + c.step.ticks}
				}
				return done, nil
			})
			if took := time.Since(began).Truncate(time.Minute); took != c.want || isSilent != (c.want < day) {
				t.Errorf("%s: got %t after %s, want %s", name, isSilent, took, c.want)
			}
		})
	}
}

func TestActivityOf_countsWhatAProcessWrites(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has the counters")
	}
	before, err := activityOf(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(t.TempDir()+"/file", make([]byte, minBytes), 0o600); err != nil {
		t.Fatal(err)
	}
	if after, err := activityOf(os.Getpid()); err != nil || after.bytes-before.bytes < minBytes {
		t.Errorf("got %+v and then %+v, %v", before, after, err)
	}
}
