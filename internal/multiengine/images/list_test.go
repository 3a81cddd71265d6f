package images_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/testing/enginetest"
)

// listedTags returns the first tags of the listed images, newest image first.
func listedTags(t *testing.T, c *multiengine.Cluster, o images.ListOptions) (tags []string) {
	t.Helper()
	o.Version = apiversion.Max
	body, err := c.Images.ListImages(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	for _, i := range clustertest.Decode[[]struct{ RepoTags []string }](t, body) {
		tags = append(tags, append(i.RepoTags, "<none>")[0])
	}
	return tags
}

func TestListImages_byTime(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	engines[0].AddImage(enginetest.Image{Tags: []string{"epoch:1"}, Extra: map[string]any{"Created": 0}}) // as of a reproducible build
	engines[0].AddImage(enginetest.Image{Tags: []string{"old:1"}, Created: 1_000_000_000})                // 2001-09-09T01:46:40Z
	engines[1].AddImage(enginetest.Image{Tags: []string{"new:1"}, Created: 1_700_000_000})
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	for filters, want := range map[string]string{
		"":                           "new:1 old:1 epoch:1",
		"before=new:1":               "old:1 epoch:1",
		"before=old:1 before=new:1":  "epoch:1",
		"before=epoch:1":             "",
		"since=epoch:1":              "new:1 old:1",
		"since=old:1 since=epoch:1":  "new:1",
		"since=epoch:1 before=new:1": "old:1",
		"until=24h":                  "new:1 old:1 epoch:1",
		"until=0":                    "",
		"until=1000000000.5":         "epoch:1",
		"until=2001-09-09T01:46:41Z": "old:1 epoch:1",
		"until=2001-09-08":           "epoch:1",
	} {
		got := listedTags(t, c, images.ListOptions{Filters: apifilter.New(strings.Fields(filters)...)})
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %v, want %s", filters, got, want)
		}
	}
}

func TestListImages_rejectsInvalidFilters(t *testing.T) {
	c := enginetest.Cluster(t, multiengine.Config{}, enginetest.StartMany(t, 1)...)
	for filter, is := range map[string]func(error) bool{
		"color=red":      errdefs.IsInvalidArgument,
		"reference=[":    errdefs.IsInvalidArgument,
		"dangling=maybe": errdefs.IsInvalidArgument,
		"until=tomorrow": errdefs.IsInvalidArgument,
		"before=nowhere": errdefs.IsNotFound,
		"since=nowhere":  errdefs.IsNotFound,
	} {
		if _, err := c.Images.ListImages(t.Context(), images.ListOptions{Filters: apifilter.New(filter)}); !is(err) {
			t.Errorf("%s: %v", filter, err)
		}
	}
}

func TestListImages_hasTheImagesOfEnginesThatDoNotSaySizes(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	for _, e := range engines {
		e.AddImage(enginetest.Image{Tags: []string{e.Name() + ":1"}})
	}
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	engines[1].Fail("GET", "/images/json", http.StatusInternalServerError, "busy")
	engines[2].Handle("GET", "/images/json", clustertest.Respond(`[{"Id":1}]`))
	got := listedTags(t, c, images.ListOptions{SharedSize: true, Manifests: true})
	slices.Sort(got)
	if !slices.Equal(got, []string{"n1:1", "n2:1", "n3:1"}) || len(engines[0].Requests("GET /images/json?all=1&manifests=1&shared-size=1")) != 1 {
		t.Errorf("listed %v after %v", got, engines[0].Requests("GET /images/json"))
	}
}

func TestListImages_countsTheContainersOfAllEngines(t *testing.T) {
	engines, id := enginetest.StartMany(t, 3), imageID("feed")
	for i, e := range engines {
		e.AddImage(enginetest.Image{ID: id, Tags: []string{"web:1"}})
		for range i {
			e.AddContainer(enginetest.Container{Image: "web:1", ImageID: id})
		}
	}
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	for want, o := range map[int]images.ListOptions{
		3:  {Version: apiversion.Version{Major: 1, Minor: 51}},
		2:  {Version: apiversion.Version{Major: 1, Minor: 51}, Filters: apifilter.New("node=n3")},
		-1: {Version: apiversion.Version{Major: 1, Minor: 50}},
	} {
		body, err := c.Images.ListImages(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		if got := clustertest.Decode[[]struct{ Containers int }](t, body); len(got) != 1 || got[0].Containers != want {
			t.Errorf("with %+v: got %v, want one image with %d", o, got, want)
		}
	}
}
