package images_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/testing/enginetest"
)

// twoStores returns engines that know the image web:1 by the ID of its configuration and by that of
// its manifest, and one without it.
func twoStores(t *testing.T) []*enginetest.Engine {
	engines := enginetest.StartMany(t, 3)
	clustertest.UseContainerdStore(engines[1])
	for i, id := range []string{imageID("c0"), imageID("ab")} {
		engines[i].AddImage(enginetest.Image{ID: id, Tags: []string{"web:1"}, Digests: []string{"web@" + imageID("ab")}, Created: 5})
	}
	engines[2].AddImage(enginetest.Image{Tags: []string{"api:1"}})
	return engines
}

func TestSameImage_isOneInListsAndForItsID(t *testing.T) {
	for _, ref := range []string{imageID("c0"), imageID("ab")} {
		engines := twoStores(t)
		c := sorted(t, multiengine.Config{}, engines...)
		if got := strings.Join(listedTags(t, c, images.ListOptions{}), " "); got != "api:1 web:1" {
			t.Errorf("listed %s", got)
		}
		if err := c.Images.TagImage(t.Context(), ref, url.Values{"repo": {"web"}, "tag": {"2"}}, apiversion.Version{}); err != nil {
			t.Fatal(err)
		}
		if on := names(c.Images.EnginesWith(c.Images.Meaning("web:2"))); on != "n1 n2" {
			t.Errorf("%s: tagged on %s", ref, on)
		}
		removed, err := c.Images.RemoveImage(t.Context(), ref, url.Values{"force": {"1"}}, apiversion.Version{})
		on := names(c.Images.EnginesWith(c.Images.Meaning("web:1")))
		if err != nil || on != "" || strings.Count(string(removed), `"web:1"`) != 1 {
			t.Errorf("%s: still on %q, %v, removed %s", ref, on, err, removed)
		}
	}
}
