package engine_test

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/testing/enginetest"
)

// inVirtualTime runs a test of an engine on a fake, in virtual time, and lets the
// engine settle first.
func inVirtualTime(t *testing.T, prepare func(*fake, *engine.Config), test func(*testing.T, *fake, *engine.Engine, *recorder)) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t)
		e, o := start(t, f, func(cfg *engine.Config) {
			if prepare != nil {
				prepare(f, cfg)
			}
		})
		advance(100 * time.Millisecond)
		test(t, f, e, o)
	})
}

// advance lets virtual time pass.
func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestRun_becomesHealthyWithItsInventory(t *testing.T) {
	inVirtualTime(t, func(f *fake, _ *engine.Config) {
		f.put(fakeContainer{ID: "c1", Name: "web", Memory: 64})
		f.AddImage(enginetest.Image{Tags: []string{"busybox:latest"}})
		f.Handle("GET", "/networks", func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `[{"Id":"net1","Name":"bridge","Scope":"local","Later":1}]`)
		})
	}, func(t *testing.T, _ *fake, e *engine.Engine, o *recorder) {
		if got := o.States(); got != "Pending>Healthy" {
			t.Fatalf("states %s", got)
		}
		if s := e.Status(); s.State != engine.Healthy || s.Err != nil || s.Failures != 0 || e.Health() != 100 {
			t.Errorf("status %+v, health %d", s, e.Health())
		}
		if c := e.Container("c1"); c == nil || c.Name() != "web" || c.Host.Memory != 64 || !strings.Contains(string(c.Entry), "12345678901234567") {
			t.Errorf("container %+v", c)
		}
		if e.Images().ByRef("busybox:latest") == nil || len(e.Networks()) != 1 || len(e.Volumes()) != 1 {
			t.Errorf("images %v, networks %v, volumes %v", e.Images(), e.Networks(), e.Volumes())
		}
		if !strings.Contains(string(e.Networks()[0].Raw), `"Later":1`) {
			t.Errorf("the raw network has lost the unknown field Later: %s", e.Networks()[0].Raw)
		}
	})
}

// A container that `docker ps` shows must be usable.
func TestRun_showsNoContainersWhileItIsPending(t *testing.T) {
	inVirtualTime(t, func(f *fake, _ *engine.Config) {
		f.put(fakeContainer{ID: "c1"})
		f.Handle("GET", "/volumes", func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(time.Second)
			fmt.Fprint(w, `{"Volumes":[]}`)
		})
	}, func(t *testing.T, _ *fake, e *engine.Engine, _ *recorder) {
		if n := len(e.Containers()); e.State() != engine.Pending || n != 0 {
			t.Errorf("the engine is %s with %d containers, want Pending with none", e.State(), n)
		}
		advance(time.Second)
		if n := len(e.Containers()); e.State() != engine.Healthy || n != 1 {
			t.Errorf("the engine is %s with %d containers, want Healthy with one", e.State(), n)
		}
	})
}

func TestRun_endsDisconnectedAndEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t)
		f.put(fakeContainer{ID: "c1"})
		e, o, stop := startStoppable(t, f)
		advance(time.Second)
		stop()
		if e.State() != engine.Disconnected || len(e.Containers()) != 0 || len(e.Networks()) != 0 || len(e.Images().All) != 0 || len(e.Volumes()) != 0 {
			t.Errorf("state %s, containers %v", e.State(), e.Containers())
		}
		if got := o.States(); got != "Pending>Healthy Healthy>Disconnected" {
			t.Errorf("states %s", got)
		}
		if !slices.Equal(o.gone, []string{"c1"}) {
			t.Errorf("the observer received the removal of %v, want [c1]", o.gone)
		}
		if err := e.RefreshContainer(t.Context(), "c1"); err == nil || e.Container("c1") != nil {
			t.Errorf("RefreshContainer after the end: got container %v, error %v; want no container and an error", e.Container("c1"), err)
		}
	})
}

func TestRun_rejectsServersThatAreNoEngine(t *testing.T) {
	info := func(key string, value any) func(*fake) {
		return func(f *fake) { f.Say("/info", map[string]any{key: value}) }
	}
	for _, tc := range []struct {
		name   string
		change func(*fake)
		want   string
	}{
		{"no processors", info("NCPU", 0), "cannot get resources for this engine"},
		{"less than no processors", info("NCPU", -1), "cannot get resources for this engine"},
		{"no memory", info("MemTotal", 0), "cannot get resources for this engine"},
		{"a skep manager", info("ServerVersion", "skep/0.1"), "make sure it is a Docker Engine, not a cluster manager"},
		{"a standalone Swarm manager", info("ServerVersion", "swarm/1.2.9"), "make sure it is a Docker Engine, not a cluster manager"},
		{"no ID", info("ID", ""), "the engine has no ID"},
		{"a label without a value", info("Labels", []string{"rack=a", "fast"}), `its label "fast" is not of the form key=value`},
		{"a version from before", func(f *fake) { f.SetAPI("1.12", "1.40") }, "(API 1.40) is too old: skep needs Docker Engine 20.10"},
		{"an invalid API version", func(f *fake) { f.SetAPI("1.24", "new") }, `API version "new" is not of the form`},
		{"no response to info", func(f *fake) { f.Fail("GET", "/info", 500, "info is broken") }, "info is broken"},
		{"no JSON", func(f *fake) {
			f.Handle("GET", "/version", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>") })
		}, "answer to GET /version"},
		{"no event stream", func(f *fake) { f.Fail("GET", "/events", 403, "events are forbidden") }, "open event stream: events are forbidden"},
		{"no list of networks", func(f *fake) { f.Fail("GET", "/networks", 500, "networks are broken") }, "first inventory: networks are broken"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inVirtualTime(t, func(f *fake, _ *engine.Config) { tc.change(f) }, func(t *testing.T, f *fake, e *engine.Engine, o *recorder) {
				s := e.Status()
				if s.State != engine.Pending || s.Err == nil || !strings.Contains(s.Err.Error(), tc.want) {
					t.Errorf("%s: %v; want %q", s.State, s.Err, tc.want)
				}
				if o.States() != "" || len(e.Containers()) != 0 || len(e.Networks()) != 0 {
					t.Errorf("states %q, containers %v, networks %v", o.States(), e.Containers(), e.Networks())
				}
			})
		})
	}
}

func TestRun_waitsLongerAfterEachFailedAttempt(t *testing.T) {
	inVirtualTime(t, func(f *fake, _ *engine.Config) { f.Down() }, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		advance(10 * time.Minute)
		// 1, 2, 4, 8, 16 and then 30 seconds on average.
		if n := f.Dials(); n < 15 || n > 50 {
			t.Errorf("%d attempts in ten minutes", n)
		}
		f.Up()
		advance(46 * time.Second)
		if e.State() != engine.Healthy {
			t.Errorf("the state is %s 46 s after the engine came up: %v", e.State(), e.Status().Err)
		}
	})
}

func TestRun_retriesAPendingEngineSoonerIfItsNodeIsUp(t *testing.T) {
	for up, want := range map[bool]struct{ least, most int }{true: {120, 130}, false: {15, 60}} {
		attempts := 0
		var mu sync.Mutex
		inVirtualTime(t, func(_ *fake, cfg *engine.Config) {
			cfg.NodeIsUp = func() bool { return up }
			cfg.Admit = func(*engine.Engine, *engine.Identity) error {
				mu.Lock()
				defer mu.Unlock()
				attempts++
				return errors.New("not yet")
			}
		}, func(*testing.T, *fake, *engine.Engine, *recorder) { advance(10 * time.Minute) })
		if attempts < want.least || attempts > want.most {
			t.Errorf("node is up: %t; got %d attempts in ten minutes, want %d to %d",
				up, attempts, want.least, want.most)
		}
	}
}

func TestAdmit_rejectionIsReportedAndRetried(t *testing.T) {
	refusal := errors.New("ID duplicated")
	var mu sync.Mutex
	inVirtualTime(t, func(_ *fake, cfg *engine.Config) {
		cfg.Admit = func(_ *engine.Engine, id *engine.Identity) error {
			mu.Lock()
			defer mu.Unlock()
			if id.ID != "ENGINE-A" {
				t.Errorf("Admit was called with the engine ID %s, want ENGINE-A", id.ID)
			}
			return refusal
		}
	}, func(t *testing.T, f *fake, e *engine.Engine, o *recorder) {
		advance(time.Minute)
		if s := e.Status(); s.State != engine.Pending || !errors.Is(s.Err, refusal) || e.Identity() != nil || f.asked("GET /events") > 0 {
			t.Fatalf("%+v, identity %v", s, e.Identity())
		}
		mu.Lock()
		refusal = nil
		mu.Unlock()
		e.RetryNow()
		advance(time.Second)
		if e.State() != engine.Healthy || o.States() != "Pending>Healthy" {
			t.Errorf("the state after RetryNow is %s, want Healthy", e.State())
		}
	})
}

func TestIdentity_ofAnotherEngineAtTheAddress(t *testing.T) {
	for _, tc := range []struct {
		name string
		down time.Duration
	}{
		{"after a moment", 0},
		{"after an hour", time.Hour},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var ids []string
			inVirtualTime(t, func(f *fake, cfg *engine.Config) {
				cfg.Admit = func(_ *engine.Engine, id *engine.Identity) error {
					ids = append(ids, id.ID)
					return nil
				}
				f.put(fakeContainer{ID: "c1"})
			}, func(t *testing.T, f *fake, e *engine.Engine, o *recorder) {
				f.Down()
				advance(tc.down)
				f.RemoveContainer("c1")
				f.put(fakeContainer{ID: "c2"})
				f.Up()
				f.Say("/info", map[string]any{"ID": "ENGINE-B", "Name": "n2"})
				advance(time.Minute)
				if e.State() != engine.Healthy || e.Identity().ID != "ENGINE-B" || e.Name() != "n2" {
					t.Fatalf("%s, %+v", e.State(), e.Identity())
				}
				if e.Container("c1") != nil || e.Container("c2") == nil || !slices.Equal(o.gone, []string{"c1"}) {
					t.Errorf("got containers %v and removals %v, want container c2 and the removal of c1", e.Containers(), o.gone)
				}
				want := "Pending>Healthy Healthy>Pending Pending>Healthy"
				if tc.down > 0 {
					want = "Pending>Healthy Healthy>Unhealthy Unhealthy>Pending Pending>Healthy"
				}
				if got := o.States(); got != want {
					t.Errorf("states %s", got)
				}
				if diff := cmp.Diff([]string{"ENGINE-A", "ENGINE-B"}, ids); diff != "" {
					t.Error(diff)
				}
				for i, s := range o.states {
					if strings.HasSuffix(s, ">Pending") && !strings.Contains(o.errs[i].Error(), "shows up with another ID: ENGINE-B instead of ENGINE-A") {
						t.Errorf("error %v", o.errs[i])
					}
				}
			})
		})
	}
}

func TestIdentity_ofPodmanStaysTheSame(t *testing.T) {
	inVirtualTime(t, func(f *fake, _ *engine.Config) {
		f.Say("/version", map[string]any{"Components": []map[string]string{{"Name": "Podman Engine"}, {"Name": "Conmon"}}})
		n := 0
		f.Handle("GET", "/info", func(w http.ResponseWriter, _ *http.Request) {
			n++
			fmt.Fprintf(w, `{"ID":"made-up-%d","Name":"n1","NCPU":1,"MemTotal":1,"DockerRootDir":"/var/lib/containers/storage"}`, n)
		})
	}, func(t *testing.T, f *fake, e *engine.Engine, o *recorder) {
		advance(time.Hour)
		if got := o.States(); got != "Pending>Healthy" || e.Identity().ID != "podman:n1:/var/lib/containers/storage" {
			t.Errorf("states %s, ID %s", got, e.Identity().ID)
		}
	})
}

func TestIdentity_isRefreshed(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, f *fake, e *engine.Engine, o *recorder) {
		f.Say("/info", map[string]any{"Name": "renamed", "Labels": []string{"rack=b"}})
		f.EmitRaw(`{"Type":"daemon","Action":"reload","Actor":{"ID":"ENGINE-A","Attributes":{}}}`)
		advance(time.Second)
		if e.Name() != "renamed" || e.Identity().Labels["rack"] != "b" {
			t.Errorf("identity after a reload event: got %+v", e.Identity())
		}
		f.Say("/info", map[string]any{"Name": "again"})
		advance(6 * time.Minute)
		if e.Name() != "again" || o.States() != "Pending>Healthy" {
			t.Errorf("name after six minutes: got %s, want again", e.Name())
		}
	})
}

func TestIdentity_clockSkew(t *testing.T) {
	for _, tc := range []struct {
		name string
		off  time.Duration
		want time.Duration
	}{
		{"none", 0, 0},
		{"a second is none", time.Second, 0},
		{"ahead", time.Hour, time.Hour},
		{"behind", -time.Minute, -time.Minute},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inVirtualTime(t, func(f *fake, _ *engine.Config) {
				f.Say("/info", map[string]any{"SystemTime": time.Now().Add(tc.off).Format(time.RFC3339Nano)})
			}, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
				if got := e.Identity().Skew; got != tc.want {
					t.Errorf("skew %s", got)
				}
			})
		})
	}
}
