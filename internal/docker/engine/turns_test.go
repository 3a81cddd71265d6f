package engine_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/lib/pace"
)

func TestTurns_delayOnlyRequestsThatNoUserWaitsFor(t *testing.T) {
	var turns *pace.Queue
	withTurns := func(f *fake, cfg *engine.Config) {
		asNode(f, cfg)
		turns = pace.NewQueue(pace.Config{Min: 10, Start: 10, Max: 10})
		cfg.Turns = turns
	}
	inVirtualTime(t, withTurns, func(t *testing.T, f *fake, e *engine.Engine, o *recorder) {
		var others sync.WaitGroup
		defer others.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for range 600 { // turns for a minute
			others.Go(func() { _ = turns.Wait(ctx) })
		}
		advance(time.Millisecond)
		states, dials := o.States(), f.Dials()
		f.ForgetRequests()
		f.put(fakeContainer{ID: "web", Name: "web"})
		f.emit("create", "web")
		f.Cut()
		advance(50 * time.Second)
		if got := f.Requests(""); len(got) != 0 || f.Dials() != dials {
			t.Errorf("before its turn, the engine got %v and %d connections", got, f.Dials()-dials)
		}
		if err := e.RefreshImages(ctx); err != nil || f.asked("GET /images/json") != 1 {
			t.Errorf("a user's request returned %v, and the engine got %v", err, f.Requests(""))
		}
		advance(15 * time.Second)
		if e.Container("web") == nil || o.States() != states {
			t.Errorf("after its turn, the engine has the containers %v, and had the states %s", e.Containers(), o.States())
		}
	})
}
