package services

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/bench/scenario"
)

func newBench(t *testing.T) *bench {
	return &bench{runs: 2, systems: []system{skep, docker}, picture: filepath.Join(t.TempDir(), "services.svg")}
}

func TestCompare_goesOnAfterAFailureAndFailsOnlyForSkep(t *testing.T) {
	for failing, want := range map[system]error{docker: nil, skep: scenario.ErrTimeout} {
		t.Run(string(failing), func(t *testing.T) {
			b, failed := newBench(t), false
			var out strings.Builder
			err := b.compare(t.Context(), &out, func(_ context.Context, of system) (failure, err error) {
				if of == failing && !failed {
					failed = true
					return inRow(lostLeader, inRow(recovered, errors.Join(scenario.ErrTimeout, io.EOF))), nil
				}
				b.results.add(create100, of, sample{took: time.Second})
				return nil, nil
			})
			if !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
			note := "in run 1, " + failing.title() + " failed: " + recovered.title() + ": timeout; EOF."
			if !strings.Contains(out.String(), note) {
				t.Errorf("%q is missing in:\n%s", note, &out)
			}
			samples := b.results.samples
			if n := len(samples[cell{create100, skep}]) + len(samples[cell{create100, docker}]); n != 3 {
				t.Errorf("%d turns have a sample, want 3", n)
			}
			if _, err := os.Stat(b.picture); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestCompare_stopsIfTheLabCannotBeCleanedUp(t *testing.T) {
	var out strings.Builder
	turns := 0
	b := newBench(t)
	b.systems = []system{docker}
	err := b.compare(t.Context(), &out, func(context.Context, system) (failure, err error) {
		turns++
		return scenario.ErrTimeout, io.EOF
	})
	if !errors.Is(err, io.EOF) || turns != 1 || !strings.Contains(out.String(), "failed: timeout") {
		t.Errorf("got %v after %d turns, want EOF after one, and a note:\n%s", err, turns, &out)
	}
}

func TestCompare_blamesNoSystemForAnInterrupt(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var out strings.Builder
	err := newBench(t).compare(ctx, &out, func(ctx context.Context, _ system) (failure, err error) {
		cancel()
		return ctx.Err(), nil
	})
	if !errors.Is(err, context.Canceled) || out.Len() > 0 {
		t.Errorf("got %v, want a cancellation and no output:\n%s", err, &out)
	}
}
