package engine_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestEvents_causeNoRequestsAfterARefresh(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		asked := func() int { return f.asked("GET /v1.44/containers/") + f.asked("GET /v1.44/volumes") }

		before := asked()
		f.put(fakeContainer{ID: "c1", State: "created"})
		f.emit("create", "c1")
		advance(time.Millisecond) // the event is there before the answer to the create
		if err := e.RefreshContainer(t.Context(), "c1"); err != nil {
			t.Fatal(err)
		}
		advance(time.Second)
		if n := asked() - before; n != 2 || e.Container("c1") == nil {
			t.Errorf("a create event followed by RefreshContainer led to %d requests, want 2: a list and an inspect", n)
		}

		before = asked()
		f.RemoveContainer("c1")
		f.emit("destroy", "c1")
		advance(time.Millisecond)
		e.ForgetContainer("c1")
		advance(time.Second)
		if n := asked() - before; n != 0 || e.Container("c1") != nil {
			t.Errorf("a destroy event followed by ForgetContainer led to %d requests, want 0", n)
		}

		// The event may be late, too.
		f.put(fakeContainer{ID: "c2", State: "created"})
		if err := e.RefreshContainer(t.Context(), "c2"); err != nil {
			t.Fatal(err)
		}
		before = asked()
		f.emit("create", "c2")
		advance(time.Second)
		f.RemoveContainer("c2")
		e.ForgetContainer("c2")
		f.emit("destroy", "c2")
		advance(time.Second)
		if n := asked() - before; n != 0 || e.Container("c2") != nil {
			t.Errorf("late events led to %d requests, want 0", n)
		}
	})
}

func TestEvents_refreshContainersSoon(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		f.put(fakeContainer{ID: "c1", State: "created"})
		f.emit("create", "c1")
		advance(50 * time.Millisecond)
		if e.Container("c1") == nil {
			t.Fatal("container c1 is missing after its create event")
		}
		f.put(fakeContainer{ID: "c1", State: "running"})
		f.emit("start", "c1")
		advance(50 * time.Millisecond)
		if !e.Container("c1").State.Running {
			t.Error("container c1 is not running after its start event")
		}
		f.RemoveContainer("c1")
		f.emit("destroy", "c1")
		advance(50 * time.Millisecond)
		if e.Container("c1") != nil {
			t.Error("container c1 is still listed after its destroy event")
		}
	})
}

// An answer to a question from before the removal must not bring it back.
func TestForgetContainer_isNotUndoneByALateResponse(t *testing.T) {
	inVirtualTime(t, func(f *fake, _ *engine.Config) { f.put(fakeContainer{ID: "c1"}) },
		func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
			f.Delay("GET", "/containers/{id}/json", time.Second)
			done := make(chan error, 1)
			go func() { done <- e.RefreshContainer(t.Context(), "c1") }()
			advance(500 * time.Millisecond) // it has been listed, and is being inspected
			e.ForgetContainer("c1")
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			if e.Container("c1") != nil {
				t.Error("container c1 reappeared after ForgetContainer")
			}
		})
}

// Nor may one to the question that its creation has led to.
func TestEvents_removeAContainerDuringItsInspection(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		f.Delay("GET", "/containers/{id}/json", time.Second)
		f.put(fakeContainer{ID: "c1", State: "created"})
		f.emit("create", "c1")
		advance(500 * time.Millisecond) // it is being read
		f.RemoveContainer("c1")
		f.emit("destroy", "c1")
		advance(5 * time.Second)
		if e.Container("c1") != nil {
			t.Error("container c1 is still listed after its destroy event")
		}
	})
}

func TestVolumes_areRefreshedWithTheirContainers(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		read := func() int { return f.asked("GET /v1.44/volumes") }
		for _, tc := range []struct {
			name, id, mounts string
			want             int // more lists of volumes, each time
		}{
			{"none", "c1", `[]`, 0},
			{"a path of the host", "c2", `[{"Type":"bind","Source":"/etc"}]`, 0},
			{"a volume without a name", "c3", `[{"Type":"volume","Name":"0123"}]`, 1},
		} {
			before := read()
			f.AddContainer(enginetest.Container{ID: tc.id, Name: "web", Mounts: json.RawMessage(tc.mounts)})
			f.emit("create", tc.id)
			advance(time.Second)
			if n := read() - before; n != tc.want {
				t.Errorf("%s: the create event led to %d volume list requests, want %d", tc.name, n, tc.want)
			}
			before = read()
			f.RemoveContainer(tc.id)
			f.emit("destroy", tc.id)
			advance(time.Second)
			if n := read() - before; n != tc.want {
				t.Errorf("%s: the destroy event led to %d volume list requests, want %d", tc.name, n, tc.want)
			}
		}
	})
}

func TestHealth_isReportedWithoutAStateChange(t *testing.T) {
	told := make(chan int, 100)
	inVirtualTime(t, func(f *fake, cfg *engine.Config) {
		cfg.FailureRetry = 100 // more than there are probes in this time, which is random
		cfg.Observer = healthObserver{cfg.Observer, told}
	}, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		for len(told) > 0 {
			<-told
		}
		for _, method := range []string{"GET", "HEAD"} {
			f.Fail(method, "/_ping", http.StatusInternalServerError, "out of order")
		}
		advance(4 * time.Second)
		if e.Health() == 100 || e.State() != engine.Healthy {
			t.Fatalf("health %d, %s", e.Health(), e.State())
		}
		last := -1
		for len(told) > 0 {
			last = <-told
		}
		if last != e.Health() {
			t.Errorf("health is %d, but the last notification had %d", e.Health(), last)
		}
		for _, method := range []string{"GET", "HEAD"} {
			f.Handle(method, "/_ping", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "OK") })
		}
		advance(10 * time.Second)
		for len(told) > 0 {
			last = <-told
		}
		if last != 100 {
			t.Errorf("after the recovery the last notification had the health %d, want 100", last)
		}
	})
}

// healthObserver records an engine's health at each notification.
type healthObserver struct {
	engine.Observer
	told chan int
}

func (o healthObserver) EngineObjects(e *engine.Engine) {
	o.Observer.EngineObjects(e)
	o.told <- e.Health()
}
