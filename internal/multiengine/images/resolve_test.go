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
