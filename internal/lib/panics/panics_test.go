package panics_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/lib/faultlog"
	"github.com/skep/skep/internal/lib/panics"
)

// process is a daemon's catcher, with its log and its faults.
type process struct {
	ctx     context.Context
	log     strings.Builder
	journal faultlog.Journal
}

func inProcess(t *testing.T, test func(*testing.T, *process)) {
	synctest.Test(t, func(t *testing.T) {
		p := new(process)
		log := p.journal.Logger(slog.New(slog.NewTextHandler(&p.log, nil)))
		p.ctx = panics.NewCatcher(t.Context(), log).Attach(t.Context())
		test(t, p)
	})
}

func hasABug(context.Context) error {
	var none []int
	return errors.New(strings.Repeat("x", none[0]))
}

func TestContain_logsTheStackAndIsAFaultUntilThePanicsStop(t *testing.T) {
	inProcess(t, func(t *testing.T, p *process) {
		err := panics.Contain(p.ctx, panics.Work{Name: "restore", Object: "shop"}, hasABug)
		if !panics.Is(err) || !strings.Contains(err.Error(), "index out of range") {
			t.Errorf("got the error %v", err)
		}
		if !strings.Contains(p.log.String(), "panics_test.hasABug") {
			t.Errorf("the log lacks the stack: %s", &p.log)
		}
		faults, _ := p.journal.Entries()
		if len(faults) != 1 || !strings.Contains(faults[0].Text, "restore (shop)") || strings.Contains(faults[0].Text, "goroutine") {
			t.Errorf("the faults are %+v", faults)
		}
		<-time.After(4 * time.Minute)
		if faults, past := p.journal.Entries(); len(faults) != 0 || len(past) != 1 {
			t.Errorf("after a quiet time, the faults are %+v, and the past errors %+v", faults, past)
		}
	})
}

func TestContain_withoutACatcherLetsThePanicFailTheTest(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("the panic was contained")
		}
	}()
	t.Log(panics.Contain(t.Context(), panics.Work{Name: "restore"}, hasABug))
}

func TestRetry_triesLessAndLessOften(t *testing.T) {
	inProcess(t, func(t *testing.T, p *process) {
		var pauses []float64
		last := time.Now()
		final := errors.New("an ordinary error")
		err := panics.Retry(p.ctx, panics.Work{Name: "restore"}, func(ctx context.Context) error {
			pauses = append(pauses, time.Since(last).Seconds())
			last = time.Now()
			if len(pauses) == 11 {
				return final
			}
			return hasABug(ctx)
		})
		if want := []float64{0, 0.25, 0.5, 1, 2, 4, 8, 16, 32, 60, 60}; !slices.Equal(pauses, want) || !errors.Is(err, final) {
			t.Errorf("got %v after the pauses %v, want %v", err, pauses, want)
		}
	})
}

func TestTry_skipsOnlyTheObjectThatHasPanicked(t *testing.T) {
	inProcess(t, func(t *testing.T, p *process) {
		calls := map[string]int{}
		for range 100 {
			for _, object := range []string{"shop", "blog"} {
				err := panics.Try(p.ctx, panics.Work{Name: "plan", Object: object}, func(ctx context.Context) error {
					calls[object]++
					if object == "blog" {
						return hasABug(ctx)
					}
					return nil
				})
				if panics.Is(err) != (object == "blog") {
					t.Fatalf("%s has the error %v", object, err)
				}
			}
			<-time.After(50 * time.Millisecond)
		}
		if calls["shop"] != 100 || calls["blog"] != 5 {
			t.Errorf("the calls in 5 seconds are %v", calls)
		}
	})
}

func TestRebuild_goesOnWithoutTheObjectAndComesBackToIt(t *testing.T) {
	inProcess(t, func(t *testing.T, p *process) {
		ctx, cancel := context.WithTimeout(p.ctx, time.Minute)
		defer cancel()
		began := time.Now()
		done := map[string]time.Duration{}
		err := panics.Rebuild(ctx, "schedule", func(ctx context.Context) error {
			for _, object := range []string{"blog", "shop"} {
				panics.CursorOf(ctx).Visit(object, func() {
					if object == "blog" && time.Since(began) < time.Second {
						panic("a bug")
					}
					if _, isDone := done[object]; !isDone {
						done[object] = time.Since(began)
					}
				})
			}
			<-ctx.Done()
			return ctx.Err()
		})
		if err != nil || len(done) != 2 || done["shop"] != 0 || done["blog"] != 1750*time.Millisecond {
			t.Errorf("got %v, and the objects were done after %v", err, done)
		}
	})
}

func TestGroup_cancelsItsOtherGoroutinesAndPanicsInWait(t *testing.T) {
	inProcess(t, func(t *testing.T, p *process) {
		err := panics.Contain(p.ctx, panics.Work{Name: "dispatch"}, func(ctx context.Context) error {
			group, ctx := panics.NewGroup(ctx)
			group.Go(func() error { return hasABug(ctx) })
			group.Go(func() error {
				<-ctx.Done()
				return nil
			})
			return group.Wait()
		})
		if !panics.Is(err) || !strings.Contains(p.log.String(), "panics_test.hasABug") {
			t.Errorf("got %v, and the log %s", err, &p.log)
		}
	})
}

func TestFatal_endsTheProcessDespiteContain(t *testing.T) {
	const inChild = "SKEP_TEST_FATAL"
	if os.Getenv(inChild) != "" {
		ctx := panics.NewCatcher(t.Context(), slog.New(slog.DiscardHandler)).Attach(t.Context())
		t.Log(panics.Contain(ctx, panics.Work{Name: "store"}, func(ctx context.Context) error {
			defer panics.Fatal()
			return hasABug(ctx)
		}))
		return
	}
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), inChild+"=1")
	out, err := child.CombinedOutput()
	if err == nil || !strings.Contains(string(out), "panics_test.hasABug") {
		t.Errorf("the process has ended with %v: %s", err, out)
	}
}
