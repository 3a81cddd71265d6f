package engine_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestInventory_inspectsABoundedNumberAtATime(t *testing.T) {
	var now, most atomic.Int64
	inVirtualTime(t, func(f *fake, _ *engine.Config) {
		f.Handle("GET", "/containers/{id}/json", func(w http.ResponseWriter, r *http.Request) {
			most.Store(max(most.Load(), now.Add(1)))
			time.Sleep(time.Second)
			now.Add(-1)
			f.Answer(w, r)
		})
		for i := range 40 {
			f.put(fakeContainer{ID: fmt.Sprint("c", i)})
		}
	}, func(t *testing.T, _ *fake, e *engine.Engine, _ *recorder) {
		advance(30 * time.Second)
		if n := len(e.Containers()); n != 40 || most.Load() != 8 {
			t.Errorf("got %d containers with up to %d concurrent inspect requests, want 40 and 8", n, most.Load())
		}
	})
}

func TestInventory_inspectsAgainOnlyWhatHasChanged(t *testing.T) {
	inVirtualTime(t, func(f *fake, _ *engine.Config) {
		f.put(fakeContainer{ID: "c1", Status: "Up 1 second"})
		f.put(fakeContainer{ID: "c2", Status: "Up 1 second (health: starting)"})
		f.put(fakeContainer{ID: "c3", Status: "Exited (0) 1 second ago", State: "exited"})
	}, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		inspects := func() string {
			var out []string
			for _, r := range f.Requests("GET /containers/") {
				if id, ok := strings.CutSuffix(strings.TrimPrefix(r, "GET /containers/"), "/json"); ok {
					out = append(out, id)
				}
			}
			f.ForgetRequests()
			slices.Sort(out)
			return strings.Join(out, " ")
		}
		inspects()
		refresh := func() {
			if err := e.RefreshAll(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		f.put(fakeContainer{ID: "c1", Status: "Up About an hour"})
		f.put(fakeContainer{ID: "c2", Status: "Up 3 hours (health: starting)"})
		f.put(fakeContainer{ID: "c3", Status: "Exited (0) 5 days ago", State: "exited"})
		refresh()
		if got := inspects(); got != "" {
			t.Errorf("containers %s were inspected although only their uptime has changed", got)
		}
		f.put(fakeContainer{ID: "c2", Status: "Up 3 hours (unhealthy)"})
		f.put(fakeContainer{ID: "c3", Status: "Exited (137) 5 days ago", State: "exited"})
		refresh()
		if got := inspects(); got != "c2 c3" {
			t.Errorf("got inspect requests for %q, want those for c2 and c3", got)
		}
	})
}

func TestInventory_omitsContainersRemovedMeanwhile(t *testing.T) {
	inVirtualTime(t, func(f *fake, _ *engine.Config) {
		f.put(fakeContainer{ID: "c1"})
		f.put(fakeContainer{ID: "c2"})
		f.Handle("GET", "/containers/c1/json", func(w http.ResponseWriter, r *http.Request) {
			f.RemoveContainer("c1")
			f.Answer(w, r)
		})
	}, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		if e.State() != engine.Healthy || e.Container("c1") != nil || e.Container("c2") == nil {
			t.Errorf("%s, %v, %v", e.State(), e.Containers(), e.Status().Err)
		}
	})
}

func TestInventory_dropsTheOldNameOfAContainerRenamedMeanwhile(t *testing.T) {
	inVirtualTime(t, func(f *fake, _ *engine.Config) {
		f.put(fakeContainer{ID: "c1", Name: "old"})
		f.Handle("GET", "/containers/c1/json", func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"Name":"/new"}`)
		})
	}, func(t *testing.T, _ *fake, e *engine.Engine, _ *recorder) {
		if got := e.Container("c1").Names; !slices.Equal(got, []string{"new"}) {
			t.Errorf("names %q, want only the one that inspect returned", got)
		}
	})
}

func TestInventory_keepsOtherContainersIfAnInspectionFails(t *testing.T) {
	for _, tc := range []struct{ name, answer string }{
		{"an error", ""},
		{"no JSON", "oops"},
		{"types that we do not know", `{"State":{"StartedAt":"yesterday"}}`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inVirtualTime(t, func(f *fake, _ *engine.Config) {
				f.put(fakeContainer{ID: "c1", Name: "broken", State: "exited"})
				f.put(fakeContainer{ID: "c2"})
				f.Handle("GET", "/containers/c1/json", func(w http.ResponseWriter, _ *http.Request) {
					if tc.answer == "" {
						http.Error(w, `{"message":"RWLayer of container c1 is unexpectedly nil"}`, http.StatusInternalServerError)
					}
					fmt.Fprint(w, tc.answer)
				})
			}, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
				c := e.Container("c1")
				if e.State() != engine.Healthy || e.Container("c2") == nil || c == nil || c.Name() != "broken" || c.State.Status != "exited" || c.State.Running {
					t.Fatalf("%s, %+v", e.State(), c)
				}
				// Once it can be inspected the next refresh does so, though the
				// list says the same.
				f.Handle("GET", "/containers/c1/json", nil)
				f.put(fakeContainer{ID: "c1", Name: "broken", State: "exited", Memory: 5})
				advance(2 * time.Minute)
				if got := memoryOf(e, "c1"); got != 5 {
					t.Errorf("memory %d", got)
				}
			})
		})
	}
}

func TestRefresh_includesPreviousWrites(t *testing.T) {
	inVirtualTime(t, func(f *fake, _ *engine.Config) { f.put(fakeContainer{ID: "c1"}) }, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		for i := range int64(20) {
			f.put(fakeContainer{ID: "c1", Memory: i}) // as `docker update`: the list does not show it
			if err := e.RefreshContainer(t.Context(), "c1"); err != nil || memoryOf(e, "c1") != i {
				t.Fatalf("got memory %d after an update to %d, error %v", memoryOf(e, "c1"), i, err)
			}
		}
		f.RemoveContainer("c1")
		if err := e.RefreshContainer(t.Context(), "c1"); err != nil || e.Container("c1") != nil {
			t.Errorf("after its removal: got container %v, error %v", e.Container("c1"), err)
		}
		f.AddImage(enginetest.Image{Tags: []string{"new:1"}})
		if err := e.RefreshImages(t.Context()); err != nil || e.Images().ByRef("new:1") == nil {
			t.Errorf("images %v, %v", e.Images(), err)
		}
	})
}

// The answer to an earlier question comes after that to a later one.
func TestRefresh_ignoresLateResponses(t *testing.T) {
	inVirtualTime(t, func(f *fake, _ *engine.Config) {
		f.put(fakeContainer{ID: "c1", Memory: 1})
	}, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		f.Delay("GET", "/containers/c1/json", 10*time.Second)
		var wg sync.WaitGroup
		wg.Go(func() { _ = e.RefreshContainer(t.Context(), "c1") })
		advance(time.Second)
		f.Handle("GET", "/containers/c1/json", nil)
		f.put(fakeContainer{ID: "c1", Memory: 2})
		if err := e.RefreshContainer(t.Context(), "c1"); err != nil || memoryOf(e, "c1") != 2 {
			t.Fatalf("memory %d, %v", memoryOf(e, "c1"), err)
		}
		wg.Wait()
		if got := memoryOf(e, "c1"); got != 2 {
			t.Errorf("got memory %d, want 2: a late response replaced a newer one", got)
		}
	})
}

// The response to a request that was sent before the engine stopped arrives later.
func TestRefresh_ignoresLateResponsesAfterTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t)
		f.put(fakeContainer{ID: "c1"})
		e, o, stop := startStoppable(t, f)
		f.Fail("GET", "/_ping", 500, "down")
		advance(time.Minute)
		if e.State() != engine.Unhealthy {
			t.Fatal(e.State()) // else the question would end with the engine
		}
		f.Delay("GET", "/containers/{id}/json", 5*time.Second)
		errs := make(chan error, 1)
		go func() { errs <- e.RefreshContainer(t.Context(), "c1") }()
		advance(time.Second)
		stop()
		if err := <-errs; err != nil {
			t.Fatal(err)
		}
		if len(e.Containers()) != 0 || o.put[len(o.put)-1] != "c1" || len(o.put) != 1 {
			t.Errorf("after the engine was stopped: got containers %v and observer calls for %v; want no containers and one call, for c1", e.Containers(), o.put)
		}
	})
}

func TestEvents_updateTheInventory(t *testing.T) {
	inVirtualTime(t, func(f *fake, _ *engine.Config) { f.put(fakeContainer{ID: "c1"}) }, func(t *testing.T, f *fake, e *engine.Engine, o *recorder) {
		began := time.Now()
		f.put(fakeContainer{ID: "c2"})
		f.emit("create", "c2")
		advance(10 * time.Millisecond)
		if e.Container("c2") == nil {
			t.Error("container c2 is missing after its create event")
		}
		f.put(fakeContainer{ID: "c1", Memory: 7})
		f.emit("update", "c1")
		advance(10 * time.Millisecond)
		if memoryOf(e, "c1") != 7 {
			t.Error("the container's memory is old after its update event")
		}
		f.RemoveContainer("c2")
		f.emit("destroy", "c2")
		advance(10 * time.Millisecond)
		if e.Container("c2") != nil {
			t.Error("container c2 is still listed after its destroy event")
		}
		f.AddImage(enginetest.Image{Tags: []string{"busybox:latest"}})
		f.EmitRaw(`{"Type":"image","Action":"pull","Actor":{"ID":"busybox:latest"}}`)
		f.put(fakeContainer{ID: "c1", Memory: 8})
		f.EmitRaw(`{"Type":"network","Action":"connect","Actor":{"ID":"net1","Attributes":{"container":"c1"}}}`)
		advance(10 * time.Millisecond)
		if e.Images().ByRef("busybox:latest") == nil || memoryOf(e, "c1") != 8 {
			t.Error("an image or network event had no effect")
		}
		if time.Since(began) > time.Second {
			t.Error("the refresh took longer than a second")
		}
		before := f.asked("GET /")
		for _, action := range []string{"exec_create: sh", "exec_start: sh", "exec_die", "top", "attach", "resize", "archive-path"} {
			f.emit(action, "c1")
		}
		advance(10 * time.Millisecond)
		if n := f.asked("GET /") - before; n != 0 {
			t.Errorf("events that change nothing led to %d requests, want 0", n)
		}
		if got := len(o.Actions()); got != 12 {
			t.Errorf("%d events passed on: %v", got, o.Actions())
		}
	})
}

func TestEvents_causeFewRequestsInABurst(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		f.ForgetRequests()
		f.Handle("GET", "/containers/json", func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(100 * time.Millisecond)
			f.Answer(w, r)
		})
		for i := range 1000 {
			id := fmt.Sprint("c", i)
			f.put(fakeContainer{ID: id})
			f.emit("create", id)
			f.emit("start", id)
		}
		advance(5 * time.Second)
		if n := len(e.Containers()); n != 1000 {
			t.Errorf("%d containers", n)
		}
		lists := 0
		for _, r := range f.Requests("") {
			if strings.Contains(r, "/containers/json") {
				lists++
			}
			if len(r) > 64<<10 {
				t.Errorf("the first line of a request has %d bytes, want at most 64 KiB", len(r))
			}
		}
		if lists > 12 {
			t.Errorf("%d lists for 2000 events", lists)
		}
	})
}

func event(action, id string, at time.Time) string {
	return fmt.Sprintf(`{"Type":"container","Action":%q,"Actor":{"ID":%q,"Attributes":{"name":"x"}},"time":%d,"timeNano":%d}`,
		action, id, at.Unix(), at.UnixNano())
}

func TestEvents_resumeWithoutLossOrDuplicates(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, f *fake, e *engine.Engine, o *recorder) {
		var want []string
		for i := range 30 {
			before, between, after := fmt.Sprint("before", i), fmt.Sprint("between", i), fmt.Sprint("after", i)
			f.EmitRaw(event("start", before, time.Now()))
			advance(time.Duration(i*20) * time.Millisecond)
			f.Cut()
			f.EmitRaw(event("start", between, time.Now()))
			advance(time.Duration(i*300) * time.Millisecond)
			for f.Listeners() == 0 {
				advance(10 * time.Millisecond)
			}
			f.EmitRaw(event("start", after, time.Now()))
			advance(10 * time.Millisecond)
			want = append(want, "start:"+before, "start:"+between, "start:"+after)
		}
		if diff := cmp.Diff(want, o.Actions()); diff != "" {
			t.Error(diff)
		}
		if got := o.States(); got != "Pending>Healthy" {
			t.Errorf("states %s", got)
		}
	})
}

func TestEvents_refreshTheWholeInventoryAfterAnInterruption(t *testing.T) {
	inVirtualTime(t, func(f *fake, cfg *engine.Config) {
		cfg.RefreshMin, cfg.RefreshMax = time.Hour, time.Hour
	}, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		f.Cut()
		f.put(fakeContainer{ID: "c1"}) // and no event of it
		f.AddImage(enginetest.Image{Tags: []string{"a:1"}})
		advance(10 * time.Second)
		if e.Container("c1") == nil || e.Images().ByRef("a:1") == nil {
			t.Errorf("containers %v, images %v", e.Containers(), e.Images().All)
		}
	})
}

func TestEvents_resumeByTheEnginesClock(t *testing.T) {
	inVirtualTime(t, func(f *fake, _ *engine.Config) {
		f.Say("/info", map[string]any{"SystemTime": time.Now().Add(-time.Hour).Format(time.RFC3339Nano)})
	}, func(t *testing.T, f *fake, e *engine.Engine, o *recorder) {
		first := time.Now().Add(-time.Hour)
		f.EmitRaw(event("start", "c1", first))
		advance(10 * time.Second)
		f.Cut()
		f.EmitRaw(event("start", "c2", first.Add(10*time.Second)))
		advance(10 * time.Second)
		if diff := cmp.Diff([]string{"start:c1", "start:c2"}, o.Actions()); diff != "" {
			t.Error(diff)
		}
		// The last reconnection requested events from two seconds before the last one.
		var since []string
		for _, r := range f.Requests("GET /events") {
			u, _ := url.Parse(strings.TrimPrefix(r, "GET "))
			since = append(since, u.Query().Get("since"))
		}
		last := first.Add(-2 * time.Second)
		if want := strconv.FormatInt(last.Unix(), 10) + fmt.Sprintf(".%09d", last.Nanosecond()); since[len(since)-1] != want {
			t.Errorf("resumed since %v, want %s", since, want)
		}
	})
}

func TestEvents_ignoreInvalidLines(t *testing.T) {
	inVirtualTime(t, func(f *fake, cfg *engine.Config) {
		cfg.RefreshMin, cfg.RefreshMax = time.Hour, time.Hour
	}, func(t *testing.T, f *fake, e *engine.Engine, o *recorder) {
		f.EmitRaw("no JSON")
		f.EmitRaw(`{"Type":"container","Actor":{"Attributes":{"x":1}}}`)
		f.EmitRaw("")
		long := strings.Repeat("x", 3<<20)
		f.EmitRaw(fmt.Sprintf(`{"Type":"container","Action":"create","Actor":{"ID":"c0","Attributes":{"big":%q}}}`, long))
		f.put(fakeContainer{ID: "c0"})
		f.put(fakeContainer{ID: "c1"})
		f.emit("create", "c1")
		advance(5 * time.Second)
		if diff := cmp.Diff([]string{"create:c1"}, o.Actions()); diff != "" {
			t.Error(diff)
		}
		if e.Container("c0") == nil || e.Container("c1") == nil {
			t.Errorf("got containers %v, want c0 and c1", e.Containers())
		}
		if n := f.asked("GET /v1.44/events"); n != 1 {
			t.Errorf("the event stream was opened %d times, want 1", n)
		}
	})
}

func TestRefresher_failuresDoNotDelayOtherObjects(t *testing.T) {
	inVirtualTime(t, func(f *fake, cfg *engine.Config) {
		cfg.RefreshMin, cfg.RefreshMax = time.Hour, time.Hour
	}, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		f.Fail("GET", "/images/json", 500, "images are broken")
		f.EmitRaw(`{"Type":"image","Action":"pull","Actor":{"ID":"x"}}`)
		advance(3 * time.Second)
		f.Delay("GET", "/containers/{id}/json", 50*time.Millisecond) // slower than the failure
		asked := f.asked("GET /v1.44/images/json")
		for i := range 20 {
			id := fmt.Sprint("c", i)
			f.put(fakeContainer{ID: id})
			f.emit("create", id)
			advance(time.Second)
			if e.Container(id) == nil {
				t.Fatalf("container %s is missing: failing image requests block the refresh of containers", id)
			}
		}
		if n := f.asked("GET /v1.44/images/json") - asked; n < 1 || n > 6 {
			t.Errorf("the engine received %d image list requests in 20 s, want 1 to 6", n)
		}
		f.Handle("GET", "/images/json", nil)
		f.AddImage(enginetest.Image{Tags: []string{"x:1"}})
		advance(time.Minute)
		if e.Images().ByRef("x:1") == nil {
			t.Error("the image list was not requested again after a failure")
		}
	})
}

func TestRefresher_keepsMarksSetDuringAFullRefresh(t *testing.T) {
	inVirtualTime(t, func(f *fake, cfg *engine.Config) {
		f.put(fakeContainer{ID: "c1"})
	}, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		// The stream breaks, and the engine sends an event for a change that its list
		// doesn't contain: the full refresh alone would not detect it.
		f.Cut()
		f.put(fakeContainer{ID: "c1", Memory: 9})
		f.EmitRaw(event("update", "c1", time.Now()))
		advance(10 * time.Second)
		if got := memoryOf(e, "c1"); got != 9 {
			t.Errorf("memory %d", got)
		}
	})
}

func TestPastEvents(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		f.Handle("GET", "/events", func(w http.ResponseWriter, _ *http.Request) {
			for i := range 20000 {
				fmt.Fprintln(w, event("start", fmt.Sprint("c", i), time.Now()))
			}
		})
		events, err := e.PastEvents(t.Context(), url.Values{"since": {"0"}, "until": {"1"}})
		if err != nil || len(events) != 8192 || events[8191].Actor.ID != "c19999" || events[0].Actor.ID != "c11808" {
			t.Errorf("%d events, %v", len(events), err)
		}
		if !json.Valid(events[0].Raw) {
			t.Errorf("raw %s", events[0].Raw)
		}
	})
}
