package images_test

import (
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestLastKnown_hardlyWaitsForAnEngineThatHasJustFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engines := enginetest.StartMany(t, 1)
		clustertest.UseContainerdStore(engines...)
		image := release(1)
		image.Digests = []string{"app@" + image.ID}
		engines[0].AddImage(image)
		c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
		engines[0].Freeze()
		began := time.Now()
		r, err := c.Images.LastKnown(t.Context(), "app")
		if took := time.Since(began); err != nil || len(r.IDs) == 0 || took > time.Second/2 {
			t.Errorf("got %+v, %v after %v, want the image within half a second", r, err, took)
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
				if _, err := c.Images.Resolve(t.Context(), "app"); err != nil {
					t.Error(err)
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
		"built":            {map[string]any{"Build": []any{struct{}{}}}, true},
		"built and pushed": {map[string]any{"Build": []any{struct{}{}}, "Pull": pull}, false},
		"unknown":          {nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			e, id := enginetest.Start(t, enginetest.Config{API: "1.53"}), imageID("feed")
			clustertest.UseContainerdStore(e)
			e.AddImage(enginetest.Image{ID: id, Tags: []string{"team/app:1"}, Digests: []string{"team/app@" + id}})
			e.Say("/images/"+id+"/json", map[string]any{"Identity": tc.identity})
			c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, e)
			if r, err := c.Images.Resolve(t.Context(), "team/app:1"); err != nil || r.Local != tc.want || r.MayBePushed != tc.want {
				t.Errorf("got %+v, %v, want Local and MayBePushed to be %v", r, err, tc.want)
			}
			c.Images.RecordPush(t.Context(), "team/app:1", id)
			if r, err := c.Images.Resolve(t.Context(), "team/app:1"); err != nil || r.Local || r.Digest != id {
				t.Errorf("after a push, got %+v, %v, want the digest %s", r, err, id)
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
			done(t.Context())
			if r, err := c.Images.Resolve(t.Context(), "app"); err != nil || r.IDs[0] != earlier.ID || r.Local != had {
				t.Errorf("got %+v, %v, want %s and Local to be %v", r, err, earlier.ID, had)
			}
		})
	}
}
