//go:build linux

package panics_test

import (
	"context"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/skep/skep/internal/cli"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/lib/panics"
)

// mendedVariable names a file. Once that exists, the bugs about objects are gone.
const mendedVariable = "SKEP_TEST_MENDED"

// TestMain makes this program a skep daemon with bugs, if it is started as one. skep itself has no way to inject them.
func TestMain(m *testing.M) {
	if len(os.Args) < 2 || os.Args[1] != "daemon" {
		os.Exit(m.Run())
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	b := new(bugs)
	b.interrupted, _ = signal.NotifyContext(context.Background(), syscall.SIGUSR1) // it lasts as long as the process
	status := cli.Run(panics.WithInterceptor(ctx, b.intercept), os.Args[1:], cli.Streams{In: os.Stdin, Out: os.Stdout, Err: os.Stderr})
	stop()
	os.Exit(status)
}

// bugs injects panics into the work of a daemon.
type bugs struct {
	// interrupted ends with SIGUSR1.
	interrupted context.Context
	begun       sync.Map // the loops that have panicked at their start
}

// intercept lets each loop panic at its first start, and again at SIGUSR1. The work on an object panics each time if the
// object's name has "bug-" and the verb of that work, as in bug-schedule.
func (b *bugs) intercept(ctx context.Context, w panics.Work, do func(context.Context) error) error {
	if w.Object != "" {
		verb, _, _ := strings.Cut(w.Name, " ")
		if _, err := os.Stat(os.Getenv(mendedVariable)); err != nil && strings.Contains(w.Object, "bug-"+verb) {
			panic(labtest.InjectedPanic)
		}
		return do(ctx)
	}
	if _, hasBegun := b.begun.LoadOrStore(w, true); !hasBegun {
		panic(labtest.InjectedPanic)
	}
	if b.interrupted.Err() != nil {
		return do(ctx)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(b.interrupted, cancel)
	err := do(ctx)
	if !stop() {
		panic(labtest.InjectedPanic)
	}
	return err
}
