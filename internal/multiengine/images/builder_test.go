package images_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestPrepareBuilder_givesANameTheImageThatItMeans(t *testing.T) {
	engines := threeReleases(t)
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	builder := c.ByAddress()[engines[1].Address()]

	engines[2].AddImage(release(4))
	wantMeaning(t, c, release(4).ID)
	if warning := c.Images.PrepareBuilder(t.Context(), builder); !strings.Contains(warning, "older image for app:latest") {
		t.Errorf("got the warning %q", warning)
	}
	if got := builder.Images().ByRef("app:latest").ID; got != release(2).ID {
		t.Errorf("a name that no user has given through skep has become %s", got)
	}

	tag(t, c, release(1).ID, "app")
	c.Images.PrepareBuilder(t.Context(), builder)
	c.Images.PrepareBuilder(t.Context(), builder)
	if got := builder.Images().ByRef("app:latest").ID; got != release(1).ID {
		t.Errorf("app is %s on the builder, want %s", got, release(1).ID)
	}
	if loads := engines[1].Requests("POST /images/load"); len(loads) != 1 {
		t.Errorf("the image was copied %d times", len(loads))
	}
	if engines[2].HasImage(release(1).ID) {
		t.Error("an engine that does not build has got the image")
	}
	wantMeaning(t, c, release(1).ID)
}

func TestPrepareBuilder_leavesTheNameToABuildThatEndsDuringTheCopy(t *testing.T) {
	engines := threeReleases(t)
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	builder := c.ByAddress()[engines[1].Address()]
	tag(t, c, release(1).ID, "app")
	// If the event of that tag arrived after the build, it would count as a later tag. An engine's events arrive in their order.
	engines[0].AddVolume(enginetest.Volume{Name: "later"})
	enginetest.Eventually(t, "the events have arrived", func() bool { return len(c.ByAddress()[engines[0].Address()].Volumes()) > 0 })
	engines[1].Handle("POST", "/images/load", func(w http.ResponseWriter, _ *http.Request) {
		engines[1].AddImage(enginetest.Image{ID: release(1).ID})
		engines[1].AddImage(release(4))
		_, _ = w.Write([]byte(`{"stream":"Loaded image ID: ` + release(1).ID + `"}`))
	})
	c.Images.PrepareBuilder(t.Context(), builder)
	wantMeaning(t, c, release(4).ID)
}

func TestPrepareBuilder_usesItsOwnCopyWhileTheOriginalIsUnreachable(t *testing.T) {
	engines := threeReleases(t)
	c := enginetest.Cluster(t, clustertest.Fast(), engines[:2]...)
	builder := c.ByAddress()[engines[1].Address()]
	tag(t, c, release(1).ID, "app")
	if _, err := c.Images.BringImage(t.Context(), engines[1].Address(), "app", nil); err != nil {
		t.Fatal(err)
	}
	engines[0].Down()
	enginetest.WaitUnhealthy(t, c, 1)
	c.Images.PrepareBuilder(t.Context(), builder)
	if got := builder.Images().ByRef("app:latest").ID; got != release(1).ID {
		t.Errorf("app is %s on the builder, want %s", got, release(1).ID)
	}
}

func TestPrepareBuilder_inASwarmFollowsBuildsOnAManagersOwnSocket(t *testing.T) {
	for digest, want := range map[string]string{"": release(2).ID, "app@" + imageID("d"): release(1).ID} {
		engines, newer := enginetest.StartMany(t, 2), release(2)
		if digest != "" {
			newer.Digests = []string{digest}
		}
		engines[0].AddImage(enginetest.Image{ID: newer.ID}) // a copy
		engines[0].AddImage(release(1))
		c := threeManagers().Manage(t, multiengine.Config{}, engines...)
		engines[1].AddImage(newer)
		wantMeaning(t, c, newer.ID)
		builder := c.ByAddress()[engines[0].Address()]
		c.Images.PrepareBuilder(t.Context(), builder)
		if got := builder.Images().ByRef("app:latest").ID; got != want {
			t.Errorf("with the digest %q, app is %s on the builder, want %s", digest, got, want)
		}
	}
}

func TestPrepareBuilder_waitsForABusyEngineToSayThatItHasBuiltTheImage(t *testing.T) {
	own := enginetest.Start(t, enginetest.Config{Name: "n1"})
	other := enginetest.Start(t, enginetest.Config{Name: "n2", API: "1.53"})
	clustertest.UseContainerdStore(own, other)
	newer := release(2)
	newer.Digests = []string{"app@" + newer.ID}
	own.AddImage(enginetest.Image{ID: newer.ID}) // a copy
	own.AddImage(release(1))
	other.Handle("GET", "/images/"+newer.ID+"/json", func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-time.After(300 * time.Millisecond):
			_, _ = w.Write([]byte(`{"Identity":{"Build":[{}]}}`))
		case <-r.Context().Done():
		}
	})
	c := threeManagers().Manage(t, multiengine.Config{}, own, other)
	other.AddImage(newer)
	wantMeaning(t, c, newer.ID)
	builder := c.ByAddress()[own.Address()]
	c.Images.PrepareBuilder(t.Context(), builder)
	if got := builder.Images().ByRef("app:latest").ID; got != newer.ID {
		t.Errorf("app is %s on the builder, want %s", got, newer.ID)
	}
}

func TestPrepareBuilder_warnsIfTheCopyFails(t *testing.T) {
	engines := threeReleases(t)
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	tag(t, c, release(1).ID, "app")
	engines[1].Fail("POST", "/images/load", http.StatusInternalServerError, "disk is full")
	if warning := c.Images.PrepareBuilder(t.Context(), c.EngineAt(engines[1].Address())); !strings.Contains(warning, "disk is full") {
		t.Errorf("after a failed copy, got the warning %q", warning)
	}
	if warning := c.Images.PrepareBuilder(t.Context(), c.EngineAt(engines[2].Address())); warning != "" {
		t.Errorf("after a copy, got the warning %q", warning)
	}
}
