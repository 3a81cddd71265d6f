package docker_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/testing/enginetest"
)

const digest = "sha256:abababababababababababababababababababababababababababababababab"

func TestPrepare_pullsAnImageOnceForAllTasksOfAService(t *testing.T) {
	engine := newFake(t)
	e := run(t, engine)
	engine.Handle("POST", "/images/create", func(w http.ResponseWriter, r *http.Request) {
		if auth := r.Header.Get("X-Registry-Auth"); auth != "who" {
			t.Errorf("the registry received the credentials %q, want \"who\"", auth)
		}
		_, _ = io.WriteString(w, `{"status":"Pulling"}`+"\n")
		engine.AddImage(enginetest.Image{Tags: []string{"app:1"}})
	})
	var all errgroup.Group
	for _, id := range strings.Split("abcdefghijklmnopqrstuvwxyz", "") {
		all.Go(func() error {
			return e.Prepare(t.Context(), task(id, &swarmv1.ContainerSpec{Image: "app:1", PullOptions: &swarmv1.ContainerSpec_PullOptions{RegistryAuth: "who"}}), nil)
		})
	}
	if err := all.Wait(); err != nil {
		t.Fatal(err)
	}
	if n := engine.pulled(); n != 1 {
		t.Errorf("the image was pulled %d times, want 1", n)
	}
}

func TestPrepare_pullsNoImageThatCannotChange(t *testing.T) {
	engine := newFake(t)
	engine.AddImage(enginetest.Image{ID: digest, Digests: []string{"app@" + digest}})
	e := run(t, engine)
	for _, image := range []string{"app@" + digest, digest} {
		if err := e.Prepare(t.Context(), task(image[:3], &swarmv1.ContainerSpec{Image: image}), nil); err != nil {
			t.Error(err)
		}
	}
	if n := engine.pulled(); n != 0 {
		t.Errorf("%d images were pulled, want 0", n)
	}
}

func TestPrepare_returnsTheErrorOfAFailedPull(t *testing.T) {
	for name, refuse := range map[string]func(*fake){
		"at once": func(f *fake) { f.Fail("POST", "/images/create", http.StatusNotFound, "manifest unknown") },
		"later": func(f *fake) {
			f.Handle("POST", "/images/create", func(w http.ResponseWriter, _ *http.Request) {
				_, _ = io.WriteString(w, `{"status":"Pulling"}`+"\n"+`{"errorDetail":{"message":"manifest unknown"},"error":"manifest unknown"}`+"\n")
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			engine := newFake(t)
			refuse(engine)
			e := run(t, engine)
			if err := e.Prepare(t.Context(), task("t1", &swarmv1.ContainerSpec{Image: "app:1"}), nil); err == nil || err.Error() != "manifest unknown" {
				t.Errorf("Prepare = %v", err)
			}
		})
	}
}

func TestPrepare_waitsOnceForARegistryThatDoesNotAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := newFake(t, "app:1", "app:2", "other.example/app:1")
		engine.Handle("POST", "/images/create", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		e := run(t, engine)
		for _, test := range []struct {
			id, image string
			most      time.Duration
		}{
			{"t1", "app:1", time.Minute},
			{"t2", "app:1", 0},
			{"t3", "app:2", 0},
			{"t4", "other.example/app:1", time.Minute},
		} {
			began := time.Now()
			if err := e.Prepare(t.Context(), task(test.id, &swarmv1.ContainerSpec{Image: test.image}), nil); err != nil {
				t.Errorf("%s: %v", test.id, err)
			}
			if took := time.Since(began); took > test.most {
				t.Errorf("Prepare of %s with the image %s took %s, want at most %s", test.id, test.image, took, test.most)
			}
			if got := noticeOf(t, e, test.id); !strings.Contains(got, "in place of the registry's") {
				t.Errorf("%s has the notice %q", test.id, got)
			}
		}
	})
}

func TestPrepare_pullsAgainForANewVersionOfAService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := newFake(t)
		engine.Publish(enginetest.Image{Tags: []string{"app:1"}})
		e := run(t, engine)
		for i, test := range []struct {
			version uint64
			later   time.Duration
			pulls   int
		}{
			{7, 0, 1},
			{7, time.Second, 1},
			{8, 0, 2},
			{8, time.Minute, 3},
		} {
			time.Sleep(test.later)
			next := task(string(rune('a'+i)), &swarmv1.ContainerSpec{Image: "docker.io/library/app:1"})
			next.SpecVersion.Index = test.version
			if err := e.Prepare(t.Context(), next, nil); err != nil {
				t.Fatal(err)
			}
			if n := engine.pulled(); n != test.pulls {
				t.Errorf("task %d: %d pulls, not %d", i, n, test.pulls)
			}
		}
	})
}

func TestPrepare_cancelsAPullWithoutProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := newFake(t)
		engine.Handle("POST", "/images/create", func(w http.ResponseWriter, r *http.Request) {
			for range 90 { // progress of a large image, then none
				_, _ = io.WriteString(w, `{"status":"Downloading"}`+"\n")
				_ = http.NewResponseController(w).Flush()
				time.Sleep(time.Minute)
			}
			<-r.Context().Done()
		})
		e := run(t, engine)
		began := time.Now()
		err := e.Prepare(t.Context(), task("t1", &swarmv1.ContainerSpec{Image: "app:1"}), nil)
		if took := time.Since(began); err == nil || !strings.Contains(err.Error(), "pulling the image app:1 made no progress") || took < 90*time.Minute {
			t.Errorf("Prepare returned after %s with the error %v", took, err)
		}
	})
}
