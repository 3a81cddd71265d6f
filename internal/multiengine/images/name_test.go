package images_test

import (
	"testing"

	"github.com/skep/skep/internal/multiengine"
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
