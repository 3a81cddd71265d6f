package images_test

import (
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestLastKnown_doesNotWaitForAnEngineThatHasJustFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engines := enginetest.StartMany(t, 1)
		clustertest.UseContainerdStore(engines...)
		image := release(1)
		image.Digests = []string{"app@" + image.ID}
		engines[0].AddImage(image)
		c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
		engines[0].Freeze()
		began := time.Now()
		r := c.Images.LastKnown("app")
		if took := time.Since(began); len(r.IDs) == 0 || took > 0 {
			t.Errorf("got %+v after %v, want the image at once", r, took)
		}
	})
}

func TestResolve_sharesListsOfImagesBetweenConcurrentCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := enginetest.StartMany(t, 1)[0]
		e.AddImage(release(1))
		c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, e)
		time.Sleep(time.Second) // until the manager has handled the image's events
		e.Delay(http.MethodGet, "/images/json", 100*time.Millisecond)
		e.ForgetRequests()
		var calls sync.WaitGroup
		for range 8 {
			calls.Go(func() {
				if r := c.Images.Resolve(t.Context(), "app"); len(r.IDs) == 0 {
					t.Error("app means no image")
				}
			})
			time.Sleep(time.Millisecond)
		}
		calls.Wait()
		// The first list may be too old for the calls that came after its request.
		if lists := e.Requests("GET /images/json"); len(lists) != 2 {
			t.Errorf("the engine got %d requests for its images, want 2", len(lists))
		}
	})
}

func TestResolve_knowsABuildWithoutARecordByItsIdentity(t *testing.T) {
	pull := []any{map[string]string{"Repository": "docker.io/team/other"}}
	for name, tc := range map[string]struct {
		identity map[string]any
		want     bool
	}{
		"built":              {map[string]any{"Build": []any{struct{}{}}}, true},
		"built and pushed":   {map[string]any{"Build": []any{struct{}{}}, "Pull": pull}, false},
		"of the old builder": {nil, true},
	} {
		t.Run(name, func(t *testing.T) {
			e, id := enginetest.Start(t, enginetest.Config{API: "1.53"}), imageID("feed")
			clustertest.UseContainerdStore(e)
			e.AddImage(enginetest.Image{ID: id, Tags: []string{"team/app:1"}, Digests: []string{"team/app@" + id}})
			e.Say("/images/"+id+"/json", map[string]any{"Identity": tc.identity})
			c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, e)
			if r := c.Images.Resolve(t.Context(), "team/app:1"); r.Local != tc.want || !r.MayBePushed {
				t.Errorf("got %+v, want MayBePushed, and Local to be %v", r, tc.want)
			}
			must(t, c.Images.RecordPush(t.Context(), "team/app:1", id))
			if r := c.Images.Resolve(t.Context(), "team/app:1"); r.Local || r.Digest != id {
				t.Errorf("after a push, got %+v, want the digest %s", r, id)
			}
		})
	}
}

func TestResolve_takesABuildOfAnEarlierReleaseForABuild(t *testing.T) {
	for name, had := range map[string]bool{"from the cache": true, "pulled or pushed by the build": false} {
		t.Run(name, func(t *testing.T) {
			e, earlier := enginetest.Start(t, enginetest.Config{}), release(1)
			earlier.Digests = []string{"app@" + imageID("d")}
			if had {
				e.AddImage(enginetest.Image{ID: earlier.ID, Digests: earlier.Digests})
			}
			e.AddImage(release(2))
			c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, e)
			builder := c.ByAddress()[e.Address()]
			done := c.Images.BeginBuild(builder)
			e.AddImage(earlier)
			if err := builder.RefreshImages(t.Context()); err != nil {
				t.Fatal(err)
			}
			done()
			if r := c.Images.Resolve(t.Context(), "app"); r.IDs[0] != earlier.ID || r.Local != had {
				t.Errorf("got %+v, want %s and Local to be %v", r, earlier.ID, had)
			}
		})
	}
}

func TestResolve_asksAgainAfterAnEngineHasFailedToAnswer(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{API: "1.53"})
	clustertest.UseContainerdStore(e)
	c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, e)
	var answers atomic.Bool
	e.Handle("GET", "/images/"+release(1).ID+"/json", func(w http.ResponseWriter, _ *http.Request) {
		if !answers.Load() {
			w.WriteHeader(http.StatusInternalServerError)
		}
		_, _ = w.Write([]byte(`{"Identity":{"Build":[{}]}}`))
	})
	e.AddImage(release(1))
	for _, want := range []bool{false, true} {
		answers.Store(want)
		if r := c.Images.Resolve(t.Context(), "app"); r.Local != want {
			t.Errorf("got %+v, want Local to be %v", r, want)
		}
	}
}
