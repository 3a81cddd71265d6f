package engine_test

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/testing/enginetest"
)

// asNode configures the engine of a swarm's node, as a manager follows it.
func asNode(_ *fake, cfg *engine.Config) {
	cfg.Address, cfg.Listeners = "node://n7", new(engine.Listeners)
	cfg.Node = func() (id, name string) { return "n7", "seven" }
	cfg.Multiplexes = func() bool { return true }
}

func TestMultiplexed_keepsOneConnectionThroughTimeouts(t *testing.T) {
	inVirtualTime(t, asNode, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		for range 5 {
			f.Freeze()
			for e.Status().Failures == 0 {
				advance(100 * time.Millisecond)
			}
			f.Thaw()
			advance(time.Minute)
		}
		if f.Dials() != 1 || e.State() != engine.Healthy {
			t.Errorf("the engine is %s after %d connections, want healthy after 1", e.State(), f.Dials())
		}
		err := e.Call(t.Context(), engine.Request{Method: http.MethodGet, Path: "/info"}, nil, nil)
		if err != nil || f.Dials() != 2 {
			t.Errorf("a user's request: got error %v and %d connections, want one of its own", err, f.Dials())
		}
	})
}

func TestMultiplexed_recoversFromAnOutage(t *testing.T) {
	for name, outage := range map[string][2]func(*enginetest.Engine){
		"frozen": {(*enginetest.Engine).Freeze, (*enginetest.Engine).Thaw},
		"down":   {(*enginetest.Engine).Down, (*enginetest.Engine).Up},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, asNode, func(t *testing.T, f *fake, e *engine.Engine, o *recorder) {
				outage[0](f.Engine)
				advance(20 * time.Second)
				if e.State() != engine.Unhealthy {
					t.Fatalf("the engine is %s", e.State())
				}
				outage[1](f.Engine)
				advance(10 * time.Second)
				f.emit("start", "after")
				advance(time.Second)
				if e.State() != engine.Healthy || !slices.Contains(o.Actions(), "start:after") {
					t.Errorf("the engine is %s, with the events %v", e.State(), o.Actions())
				}
			})
		})
	}
}

func TestAnnounced_hasContainersUntilTheyAreRead(t *testing.T) {
	inVirtualTime(t, asNode, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		f.put(fakeContainer{ID: "web", Name: "web"})
		f.emit("create", "web")
		advance(time.Millisecond)
		if got := e.Announced(); !slices.Equal(got, []string{"web"}) {
			t.Fatalf("after a create, %v are announced", got)
		}
		if err := e.ReadAnnounced(t.Context()); err != nil || e.Container("web") == nil || e.Announced() != nil {
			t.Fatalf("after the read: %v, and %v are announced", err, e.Announced())
		}
		f.emit("start", "web")
		advance(time.Millisecond)
		if got := e.Announced(); len(got) != 1 {
			t.Errorf("after a start, %v are announced", got)
		}
		advance(2 * time.Second)
		if got := e.Announced(); got != nil {
			t.Errorf("after the read in the background, %v are announced", got)
		}

		f.Handle("GET", "/containers/json", func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "broken", 500) })
		f.emit("die", "web")
		advance(31 * time.Second)
		if got := e.Announced(); got != nil {
			t.Errorf("requests still wait for %v, which cannot be read", got)
		}
	})
}
