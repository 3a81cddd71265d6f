package deployments

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/deploy/plan"
)

// start begins a deployment that prints lines, and then ends or waits to be interrupted.
func start(r *Runner, stack string, lines int, waits bool) (string, error) {
	out := &output{runner: r}
	defer synctest.Wait()
	return r.Start(&Prepared{Plan: &plan.Plan{Stack: stack}, output: out, apply: func(ctx context.Context) error {
		for i := range lines {
			fmt.Fprintln(out, i, strings.Repeat("x", 2*maxLine))
		}
		if waits {
			<-ctx.Done()
		}
		return ctx.Err()
	}})
}

func TestRunner_limitsWhatRunsAndEndsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(nil)
		id, _ := start(r, "shop", 0, true)
		if _, err := start(r, "shop", 0, true); !errdefs.IsConflict(err) {
			t.Errorf("a second deployment of the stack: %v", err)
		}
		changed := r.Changed()
		r.Stop(id)
		<-changed
		if s := r.List()[0]; s.Running() || !s.Stopped {
			t.Errorf("after Stop: %+v", s)
		}
		for i := range maxRunning + 1 {
			if _, err := start(r, fmt.Sprint("s", i), 0, true); (err != nil) != (i == maxRunning) {
				t.Errorf("deployment %d: %v", i, err)
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_ = r.Run(ctx)
		if _, err := start(r, "late", 0, true); err == nil || r.List()[0].Running() {
			t.Errorf("after Run: %v, %+v", err, r.List()[0])
		}
	})
}

func TestRunner_limitsWhatItKeeps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(nil)
		oldest, _ := start(r, "slow", 0, true)
		defer r.Stop(oldest)
		for range 2 * maxKept {
			if _, err := start(r, "shop", maxLines+7, false); err != nil {
				t.Fatal(err)
			}
		}
		all := r.List()
		if len(all) != maxKept || all[maxKept-1].ID != oldest {
			t.Errorf("%d deployments, the last of %s", len(all), all[len(all)-1].Stack)
		}
		s := all[0]
		if len(s.Lines) != maxLines || s.Dropped != 7 || !strings.HasPrefix(s.Lines[0], "7 ") || len(s.Lines[0]) > maxLine+3 {
			t.Errorf("%d lines after %d, from %.10s with %d bytes", len(s.Lines), s.Dropped, s.Lines[0], len(s.Lines[0]))
		}
	})
}
