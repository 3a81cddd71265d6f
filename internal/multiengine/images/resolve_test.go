package images_test

import (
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
