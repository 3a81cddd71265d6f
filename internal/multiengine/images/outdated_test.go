package images_test

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestRemoveImage_byIDLeavesNoOlderImageWithItsName(t *testing.T) {
	engines := threeReleases(t)
	c := threeManagers().Manage(t, multiengine.Config{}, engines...)
	tag(t, c, release(3).ID, "app")
	if _, err := c.Images.RemoveImage(t.Context(), release(1).ID, nil, c.APIVersion()); err != nil {
		t.Fatal(err)
	}
	if !engines[1].HasImage("app:latest") {
		t.Error("the removal of an outdated image has removed another one")
	}
	if _, err := c.Images.RemoveImage(t.Context(), release(3).ID, nil, c.APIVersion()); err != nil {
		t.Fatal(err)
	}
	if on, _, err := c.Images.ImageHolders("app"); err == nil {
		t.Errorf("app is still on %s", names(on))
	}
}

func TestRemoveImage_saysThatAnOlderImageKeepsTheName(t *testing.T) {
	engines := threeReleases(t)
	engines[0].Fail(http.MethodDelete, "/images/app:latest", http.StatusInternalServerError, "disk error")
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	tag(t, c, release(3).ID, "app")
	_, err := c.Images.RemoveImage(t.Context(), release(3).ID, nil, c.APIVersion())
	if err == nil || !strings.Contains(err.Error(), "an older one still has that name: n1: disk error") {
		t.Errorf("got %v", err)
	}
}

// The older images are in use, so their engines prune nothing.
func TestPruneImages_leavesNoOlderImageWithTheName(t *testing.T) {
	engines := threeReleases(t)
	engines[2].Handle(http.MethodPost, "/images/prune", func(w http.ResponseWriter, r *http.Request) {
		engines[2].ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodDelete, "/images/app", nil))
		clustertest.Respond(`{}`)(w, r)
	})
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	tag(t, c, release(3).ID, "app")
	all := url.Values{"filters": {`{"dangling":["false"]}`}}
	if _, err := c.Images.PruneImages(t.Context(), all, c.APIVersion()); err != nil {
		t.Fatal(err)
	}
	if on, _, err := c.Images.ImageHolders("app"); err == nil {
		t.Errorf("app is still on %s", names(on))
	}
}

func TestPruneImages_keepsAnOlderImageThatGetsTheNameMeanwhile(t *testing.T) {
	engines := threeReleases(t)
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	tag(t, c, release(3).ID, "app")
	engines[2].Handle(http.MethodPost, "/images/prune", func(w http.ResponseWriter, r *http.Request) {
		if err := c.Images.TagImage(t.Context(), release(1).ID, url.Values{"repo": {"app"}}, c.APIVersion()); err != nil {
			t.Error(err)
		}
		clustertest.Respond(`{}`)(w, r)
	})
	if _, err := c.Images.PruneImages(t.Context(), nil, c.APIVersion()); err != nil {
		t.Fatal(err)
	}
	wantMeaning(t, c, release(1).ID)
}

func TestRemoveImage_keepsAnOlderImageThatAServiceNeeds(t *testing.T) {
	for _, removed := range []string{"app", release(3).ID} {
		engines, swarm := threeReleases(t), threeManagers()
		swarm.Images = []string{release(1).ID}
		c := swarm.Manage(t, multiengine.Config{}, engines...)
		tag(t, c, release(3).ID, "app")
		if _, err := c.Images.RemoveImage(t.Context(), removed, nil, c.APIVersion()); err != nil {
			t.Fatal(err)
		}
		if got := engines[0].Images()[release(1).ID].Tags; !slices.Equal(got, []string{"skep-kept:a00000000000"}) {
			t.Errorf("after rmi %s, the image of the service has the names %q", removed, got)
		}
		if left := engines[1].Images(); len(left) > 0 {
			t.Errorf("after rmi %s, an image that no service needs is left: %v", removed, left)
		}
	}
}
