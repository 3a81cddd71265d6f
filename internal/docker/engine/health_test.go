package engine_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/docker/engine"
)

func TestProbes_markAnEngineUnhealthyAfterConsecutiveFailures(t *testing.T) {
	inVirtualTime(t, func(f *fake, cfg *engine.Config) {
		cfg.FailureRetry = 4
		f.put(fakeContainer{ID: "c1"})
	}, func(t *testing.T, f *fake, e *engine.Engine, o *recorder) {
		f.Down()
		began := time.Now()
		seen := map[int]bool{}
		for e.State() == engine.Healthy {
			s := e.Status()
			seen[s.Failures] = true
			if want := max(1, 100-25*s.Failures); e.Health() != want {
				t.Fatalf("health is %d after %d failures, want %d", e.Health(), s.Failures, want)
			}
			advance(10 * time.Millisecond)
		}
		if took := time.Since(began); !seen[1] || !seen[2] || !seen[3] || took > 8*time.Second {
			t.Errorf("failure counts seen: %v, after %s; want 1, 2 and 3 within 8 s", seen, took)
		}
		if s := e.Status(); s.State != engine.Unhealthy || !strings.Contains(s.Err.Error(), "4 probes in a row failed") || !strings.Contains(s.Err.Error(), "refused") {
			t.Errorf("%+v", s)
		}
		if e.Health() != 0 || e.Container("c1") == nil {
			t.Errorf("health is %d, container c1 is %v; want health 0 and a container that is still known", e.Health(), e.Container("c1"))
		}
		dials := f.Dials()
		advance(5 * time.Minute)
		if n := f.Dials() - dials; n > 400 {
			t.Errorf("%d connections to an unreachable engine in five minutes, want at most 400", n)
		}
		if got := o.States(); got != "Pending>Healthy Healthy>Unhealthy" {
			t.Errorf("states %s", got)
		}
	})
}

func TestProbes_forgetASingleFailure(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, f *fake, e *engine.Engine, o *recorder) {
		for range 20 {
			f.Fail("GET", "/_ping", 500, "hiccup")
			for e.Status().Failures < 2 {
				advance(10 * time.Millisecond)
			}
			if err := e.Status().Err; err == nil || err.Error() != "hiccup" {
				t.Fatalf("error %v", err)
			}
			f.Handle("GET", "/_ping", nil)
			for e.Status().Failures > 0 {
				advance(10 * time.Millisecond)
			}
			if err := e.Status().Err; err != nil {
				t.Fatalf("got error %v without failures", err)
			}
		}
		if got := o.States(); got != "Pending>Healthy" {
			t.Errorf("states %s", got)
		}
	})
}

func TestProbes_detectAHangingEngine(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		f.Freeze()
		began := time.Now()
		for e.State() == engine.Healthy && time.Since(began) < time.Minute {
			advance(50 * time.Millisecond)
		}
		// At most 4.5 s to the first probe, three of 2 s, and the pauses between.
		if took := time.Since(began); took > 12*time.Second {
			t.Errorf("detecting the hanging engine took %s, want at most 12s", took)
		}
		if err := e.Status().Err; err == nil || !strings.Contains(err.Error(), "no answer within 2s") {
			t.Errorf("error %v", err)
		}
	})
}

func TestProbes_countConcurrentFailuresOnce(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, f *fake, e *engine.Engine, o *recorder) {
		for range 50 {
			f.Down()
			var wg sync.WaitGroup
			for range 100 {
				wg.Go(func() {
					if resp, err := e.Do(t.Context(), engine.Request{Method: "GET", Path: "/images/json"}); err == nil {
						resp.Body.Close()
						t.Error("a request succeeded although the engine is down")
					}
				})
			}
			wg.Wait()
			advance(100 * time.Millisecond)
			f.Up()
			advance(3 * time.Second)
		}
		if got := o.States(); got != "Pending>Healthy" {
			t.Errorf("states %s", got)
		}
	})
}

func TestProbes_startEarlyAfterAFailedRequest(t *testing.T) {
	inVirtualTime(t, func(_ *fake, cfg *engine.Config) { cfg.ProbeInterval = time.Hour }, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		advance(time.Second)
		f.Fail("GET", "/_ping", 500, "down")
		f.HangUp("GET", "/images/json")
		if err := e.Call(t.Context(), engine.Request{Method: "GET", Path: "/images/json"}, nil, nil); err == nil {
			t.Fatal("the call succeeded")
		}
		advance(2 * time.Second)
		if e.State() != engine.Unhealthy {
			t.Errorf("state %s", e.State())
		}
	})
}

func TestRecovery_refreshesTheInventoryFirst(t *testing.T) {
	inVirtualTime(t, func(f *fake, _ *engine.Config) {
		f.put(fakeContainer{ID: "old"})
		f.put(fakeContainer{ID: "stays", State: "running"})
	}, func(t *testing.T, f *fake, e *engine.Engine, o *recorder) {
		f.Down()
		advance(time.Minute)
		if e.State() != engine.Unhealthy {
			t.Fatalf("state %s", e.State())
		}
		// The engine has no event for what happened meanwhile.
		f.RemoveContainer("old")
		f.put(fakeContainer{ID: "new"})
		f.put(fakeContainer{ID: "stays", State: "exited"})
		f.Up()
		for e.State() != engine.Healthy {
			advance(time.Millisecond)
		}
		if e.Container("old") != nil || e.Container("new") == nil || e.Container("stays").State.Status != "exited" {
			t.Errorf("got containers %v when the engine became healthy, want new and the exited stays", e.Containers())
		}
		if got := o.States(); got != "Pending>Healthy Healthy>Unhealthy Unhealthy>Healthy" {
			t.Errorf("states %s", got)
		}
	})
}

func TestRecovery_ofAnUpgradedEngineThatRefusesTheOldVersion(t *testing.T) {
	inVirtualTime(t, func(f *fake, _ *engine.Config) { f.SetAPI("1.24", "1.41") }, func(t *testing.T, f *fake, e *engine.Engine, o *recorder) {
		if got := e.Identity().API.String(); got != "1.41" {
			t.Fatalf("API %s", got)
		}
		f.SetAPI("1.44", "1.52")
		f.Cut() // the upgrade is so fast that no probe meets it
		advance(15 * time.Second)
		if e.State() != engine.Healthy || e.Identity().API.String() != "1.52" {
			t.Fatalf("%s, API %s: %v", e.State(), e.Identity().API, e.Status().Err)
		}
		f.put(fakeContainer{ID: "c1"})
		f.emit("create", "c1")
		advance(time.Second)
		if e.Container("c1") == nil || f.asked("GET /v1.51/containers/json") == 0 {
			t.Error("the container created after the upgrade is missing")
		}
		if got := o.States(); got != "Pending>Healthy" {
			t.Errorf("states %s", got)
		}
	})
}

// Requests that wait for an engine's answer end when the engine is condemned.
func TestRequests_endEarlyWhenTheEngineStopsResponding(t *testing.T) {
	wait := map[string]func(*engine.Engine) error{
		"Do": func(e *engine.Engine) error {
			_, err := e.Do(context.Background(), engine.Request{Method: "POST", Path: "/containers/c1/wait"})
			return err
		},
		"Call": func(e *engine.Engine) error {
			return e.Call(context.Background(), engine.Request{Method: "POST", Path: "/containers/c1/stop"}, nil, nil)
		},
		"Hijack": func(e *engine.Engine) error {
			_, err := e.Hijack(context.Background(), engine.Request{Method: "POST", Path: "/containers/c1/attach"})
			return err
		},
	}
	for name, ask := range wait {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, nil, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
				f.Freeze()
				errs := make(chan error, 1)
				go func() { errs <- ask(e) }()
				err := <-errs
				var unreachable *engine.UnreachableError
				if !errors.As(err, &unreachable) || err.Error() != "engine n1 (10.0.0.1:2375) cannot be reached: the engine has stopped answering" {
					t.Errorf("error %v", err)
				}
				if e.State() != engine.Unhealthy {
					t.Errorf("state %s", e.State())
				}
			})
		})
	}
}

func TestDo_keepsResponseBodiesOpenDespiteFailedProbes(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		next := make(chan string)
		f.Handle("GET", "/containers/c1/logs", func(w http.ResponseWriter, _ *http.Request) {
			for line := range next {
				fmt.Fprintln(w, line)
				_ = http.NewResponseController(w).Flush()
			}
		})
		go func() { next <- "first" }()
		resp, err := e.Do(t.Context(), engine.Request{Method: "GET", Path: "/containers/c1/logs"})
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		f.Fail("GET", "/_ping", 500, "down")
		advance(time.Minute)
		if e.State() != engine.Unhealthy {
			t.Fatalf("state %s", e.State())
		}
		next <- "second"
		close(next)
		if body, err := engine.ReadBody(resp.Body); err != nil || string(body) != "first\nsecond\n" {
			t.Errorf("%q, %v", body, err)
		}
	})
}

func TestAfterNodeLost_needsFailedProbesAndMissingHeartbeats(t *testing.T) {
	for _, row := range []struct{ silent, down bool }{{true, false}, {false, true}, {true, true}} {
		inVirtualTime(t, func(f *fake, cfg *engine.Config) {
			asNode(f, cfg)
			cfg.NodeIsUp = func() bool { return !row.down }
		}, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
			lost := make(chan struct{}, 1)
			defer e.AfterNodeLost(func() { lost <- struct{}{} })()
			if row.silent {
				f.Freeze()
			}
			advance(15 * time.Second)
			if got := len(lost) > 0; got != (row.silent && row.down) {
				t.Errorf("%+v: lost is %t", row, got)
			}
		})
	}
}

func TestMaintenance_persistsOverFailures(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, f *fake, e *engine.Engine, o *recorder) {
		e.SetMaintenance(true)
		if e.State() != engine.Maintenance || !e.Answers() || e.Health() != 0 {
			t.Errorf("%s, health %d", e.State(), e.Health())
		}
		f.Down()
		advance(time.Minute)
		if e.State() != engine.Unhealthy || e.Answers() {
			t.Errorf("while down: %s", e.State())
		}
		f.Up()
		advance(time.Minute)
		if e.State() != engine.Maintenance {
			t.Errorf("when back: %s", e.State())
		}
		e.SetMaintenance(false)
		want := "Pending>Healthy Healthy>Maintenance Maintenance>Unhealthy Unhealthy>Maintenance Maintenance>Healthy"
		if got := o.States(); got != want {
			t.Errorf("states %s", got)
		}
	})
}

func TestMaintenance_appliesOnceTheEngineIsReachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t)
		f.Down()
		e, o := start(t, f)
		e.SetMaintenance(true)
		f.Up()
		advance(time.Minute)
		if got := o.States(); got != "Pending>Maintenance" {
			t.Errorf("states %s", got)
		}
	})
}
