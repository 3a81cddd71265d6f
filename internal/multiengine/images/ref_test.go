package images_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func names(engines []*engine.Engine) string {
	var all []string
	for _, e := range engines {
		all = append(all, e.Name())
	}
	return strings.Join(all, " ")
}

func imageID(s string) string { return "sha256:" + clustertest.ID(s) }

func TestImageHolders_findWhatUsersMean(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	digest := "web@" + imageID("d")
	engines[0].AddImage(enginetest.Image{ID: imageID("aaa1"), Tags: []string{"web:latest"}, Digests: []string{digest}})
	engines[0].AddImage(enginetest.Image{ID: imageID("bbb1")})
	engines[0].AddImage(enginetest.Image{ID: imageID("bbb2")})
	engines[1].AddImage(enginetest.Image{ID: imageID("aaa2"), Tags: []string{"r.io:5000/web:2"}})
	engines[1].AddImage(enginetest.Image{ID: imageID("feed"), Tags: []string{"other:1"}})
	engines[2].AddImage(enginetest.Image{ID: imageID("cafe"), Tags: []string{"feed:latest"}})
	c := sorted(t, multiengine.Config{}, engines...)
	for name, want := range map[string]struct{ on, ref string }{
		"web":                           {"n1", "web"},
		"docker.io/library/web":         {"n1", "docker.io/library/web"},
		digest:                          {"n1", digest},
		"web:3@" + imageID("d"):         {"n1", "web:3@" + imageID("d")},
		"aaa1":                          {"n1", imageID("aaa1")},
		"sha256:aaa2":                   {"n2", imageID("aaa2")},
		clustertest.ID("aaa2"):          {"n2", imageID("aaa2")},
		"r.io:5000/web:2":               {"n2", "r.io:5000/web:2"},
		"feed":                          {"n3", "feed"}, // a name comes before an ID
		"feed0":                         {"n2", imageID("feed")},
		"bbb":                           {}, // which of the two?
		"web:3":                         {},
		"No Name":                       {},
		"":                              {},
		clustertest.ID("aaa2") + "0000": {},
	} {
		on, ref, err := c.Images.ImageHolders(name)
		if names(on) != want.on || ref != want.ref || errdefs.IsNotFound(err) != (want.on == "") {
			t.Errorf("%q: %s on %q, %v", name, ref, names(on), err)
		}
	}
	if _, _, err := c.Images.ImageHolders("aaa"); !errdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), "ambiguous") {
		t.Errorf("an ID that is another image on another engine: %v", err)
	}
}

func TestHoldersOfAll_needOneEngineWithAll(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	engines[0].AddImage(enginetest.Image{ID: imageID("aaa1"), Tags: []string{"a:1"}})
	engines[1].AddImage(enginetest.Image{ID: imageID("aaa1"), Tags: []string{"a:1"}})
	engines[1].AddImage(enginetest.Image{ID: imageID("abc2"), Tags: []string{"b:1"}})
	engines[0].AddImage(enginetest.Image{ID: imageID("abc1"), Tags: []string{"c:1"}})
	c := sorted(t, multiengine.Config{}, engines...)
	on, refs, err := c.Images.HoldersOfAll([]string{"a:1", "abc2", "a:1"})
	if err != nil || names(on) != "n2" || !slices.Equal(refs, []string{"a:1", imageID("abc2"), "a:1"}) {
		t.Errorf("%v on %s, %v", refs, names(on), err)
	}
	for name, is := range map[string]func(error) bool{"c:1": errdefs.IsNotFound, "nowhere": errdefs.IsNotFound, "abc": errdefs.IsInvalidArgument} {
		if on, _, err := c.Images.HoldersOfAll([]string{"b:1", name}); !is(err) {
			t.Errorf("with %s: on %s, %v", name, names(on), err)
		}
	}
}

func TestPushHolders_haveTheTag(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	engines[0].AddImage(enginetest.Image{ID: imageID("1"), Tags: []string{"web:1", "webber:1", "webber:2"}})
	engines[1].AddImage(enginetest.Image{ID: imageID("1"), Tags: []string{"web:1", "web:2"}})
	engines[2].AddImage(enginetest.Image{Tags: []string{"r.io/web:1"}})
	c := sorted(t, multiengine.Config{}, engines...)
	for _, tc := range []struct{ name, want string }{
		{"web:1", "n1 n2"}, {"web:2", "n2"}, {"docker.io/web:2", "n2"}, {"web:3", ""}, {"-", ""},
	} {
		if on, err := c.Images.PushHolders(tc.name); names(on) != tc.want || errdefs.IsNotFound(err) != (tc.want == "") {
			t.Errorf("%s: on %s, %v", tc.name, names(on), err)
		}
	}
}

func TestDescendants_includeThoseOfAllEngines(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	for i, child := range []string{"c1", "c2"} {
		engines[i].AddImage(enginetest.Image{ID: imageID("a"), Tags: []string{"base:1"}})
		engines[i].AddImage(enginetest.Image{ID: imageID(child), ParentID: imageID("a"), Tags: []string{child}})
	}
	engines[1].AddImage(enginetest.Image{ID: imageID("d"), ParentID: imageID("c2"), Tags: []string{"d"}})
	engines[1].AddImage(enginetest.Image{ID: imageID("e"), ParentID: imageID("e"), Tags: []string{"own-parent:latest"}})
	c := sorted(t, multiengine.Config{}, engines...)
	for name, want := range map[string]int{"base:1": 4, "c2": 2, "own-parent": 1, "nowhere": 0} {
		if got := c.Images.Descendants([]string{name}); len(got) != want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
