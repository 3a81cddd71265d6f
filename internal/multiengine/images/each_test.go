package images_test

import (
	"net/http"
	"net/url"
	"testing"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestRemoveImage_removesCopiesWithItsLastName(t *testing.T) {
	engines := enginetest.StartMany(t, 4)
	id := "sha256:" + clustertest.ID("feed")
	engines[0].AddImage(enginetest.Image{ID: id, Tags: []string{"web:1", "web:2"}})
	for _, e := range engines[1:] {
		e.AddImage(enginetest.Image{ID: id})
	}
	engines[2].Fail(http.MethodDelete, "/images/"+id, http.StatusConflict, "container is using its referenced image")
	engines[3].AddImage(enginetest.Image{ID: "sha256:" + clustertest.ID("other")})
	c := sorted(t, multiengine.Config{}, engines...)
	for _, step := range []struct {
		name string
		copy bool // whether the second engine still has the image
	}{{"web:1", true}, {"web:2", false}} {
		if _, err := c.Images.RemoveImage(t.Context(), step.name, nil, apiversion.Version{}); err != nil {
			t.Fatal(err)
		}
		if has := engines[1].HasImage(id); has != step.copy {
			t.Errorf("without %s, the copy is there: %t", step.name, has)
		}
	}
	if !engines[2].HasImage(id) || !engines[3].HasImage("sha256:"+clustertest.ID("other")) {
		t.Error("an image is gone that is used, or another one")
	}
}

func TestTagImage_reportsTheEnginesThatFail(t *testing.T) {
	for name, tc := range map[string]struct {
		status [2]int // of both engines; 0 for success
		want   string
	}{
		"one":                       {[2]int{0, 500}, "n2: no; tagged on n1"},
		"not one that lost it":      {[2]int{0, 404}, ""},
		"both, if they both fail":   {[2]int{500, 500}, "n1, n2: no"},
		"the reason if none has it": {[2]int{404, 404}, "no"},
	} {
		engines := twoStores(t)
		for i, status := range tc.status {
			if status != 0 {
				engines[i].Fail("POST", "/images/{name:.*}/tag", status, "no")
			}
		}
		c := sorted(t, multiengine.Config{}, engines...)
		err := c.Images.TagImage(t.Context(), "web:1", url.Values{"repo": {"web"}}, apiversion.Version{})
		if clustertest.ErrText(err) != tc.want {
			t.Errorf("%s: error %v, want %s", name, err, tc.want)
		}
	}
}

func TestPruneImages_countsAnImageOnce(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	for _, e := range engines {
		e.AddImage(enginetest.Image{ID: imageID("a"), Size: 10})
	}
	engines[2].Handle(http.MethodPost, "/images/prune", clustertest.Respond(`{"ImagesDeleted":null,"SpaceReclaimed":0}`))
	c := sorted(t, multiengine.Config{}, engines...)
	body, err := c.Images.PruneImages(t.Context(), nil, apiversion.Version{})
	if err != nil {
		t.Fatal(err)
	}
	got := clustertest.Decode[struct {
		ImagesDeleted  []struct{ Deleted string }
		SpaceReclaimed int
	}](t, body)
	if len(got.ImagesDeleted) != 1 || got.ImagesDeleted[0].Deleted != imageID("a") || got.SpaceReclaimed != 20 {
		t.Errorf("%s", body)
	}
}
