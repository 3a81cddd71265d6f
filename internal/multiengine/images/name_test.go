package images_test

import (
	"testing"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestNames_showWhatOtherEnginesCallAnImage(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	for _, id := range []string{"a", "b", "c"} {
		engines[0].AddImage(enginetest.Image{ID: imageID(id)})
	}
	engines[0].AddImage(enginetest.Image{ID: imageID("d"), Tags: []string{"own:1"}})
	engines[1].AddImage(enginetest.Image{ID: imageID("a"), Tags: []string{"web:latest", "web:1"}})
	engines[1].AddImage(enginetest.Image{ID: imageID("b")})
	engines[1].AddImage(enginetest.Image{ID: imageID("d"), Tags: []string{"other:1"}})
	for _, id := range []string{"a", "b", "c", "d"} {
		engines[0].AddContainer(enginetest.Container{Name: id, Image: imageID(id), ImageID: imageID(id)})
	}
	engines[0].AddContainer(enginetest.Container{Name: "named", Image: "given:1", ImageID: imageID("a")})
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	shown := c.Images.Names()
	for container, want := range map[string]string{"a": "web", "b": imageID("b"), "c": imageID("c"), "d": imageID("d"), "named": "given:1"} {
		found, err := c.Container(container)
		if err != nil {
			t.Fatal(err)
		}
		list := string(shown.SetInListEntry([]byte(`{"Image":"`+found.Image+`","Names":[]}`), found))
		if list != `{"Image":"`+want+`","Names":[]}` {
			t.Errorf("%s: listed as %s, want %s", container, list, want)
		}
		inspect, err := shown.SetInInspect([]byte(`{"Config":{"Image":"`+found.Image+`"},"Image":"x"}`), found)
		if err != nil || string(inspect) != `{"Config":{"Image":"`+want+`"},"Image":"x"}` {
			t.Errorf("%s: inspected as %s, %v, want %s", container, inspect, err, want)
		}
	}
}

func TestNames_showTheIDOfAnImageThatHasLostItsName(t *testing.T) {
	old, copied := imageID("a"), imageID("c")
	engines := enginetest.StartMany(t, 3)
	for _, e := range engines[:2] {
		e.AddImage(enginetest.Image{ID: old, Tags: []string{"web:latest"}})
		e.AddContainer(enginetest.Container{Name: "on-" + e.Name(), Image: "web", ImageID: old})
	}
	engines[2].AddImage(enginetest.Image{ID: copied})
	engines[2].AddContainer(enginetest.Container{
		Name: "on-n3", Image: copied, ImageID: copied,
		Labels: map[string]string{images.LabelImage: "web " + old + " " + copied},
	})
	c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
	check := func(want ...string) {
		t.Helper()
		shown := c.Images.Names()
		for i, e := range engines {
			found, err := c.Container("on-" + e.Name())
			if err != nil {
				t.Fatal(err)
			}
			got := string(shown.SetInListEntry([]byte(`{"Image":"`+found.Image+`"}`), found))
			if got != `{"Image":"`+want[i]+`"}` {
				t.Errorf("on %s: listed as %s, want %s", e.Name(), got, want[i])
			}
		}
	}
	check("web", "web", "web")
	built := c.Images.BeginBuild(c.Engines()[0])
	engines[0].AddImage(enginetest.Image{ID: imageID("b"), Tags: []string{"web:latest"}})
	built()
	check(old, old, copied)
}
