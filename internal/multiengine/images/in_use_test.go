package images_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestCheckUnused_refusesLikeOneEngine(t *testing.T) {
	id, other := imageID("feed"), imageID("a")
	for name, tc := range map[string]struct {
		tags      []string // on n1
		used, ref string   // used is the image of a container on n2
		running   bool
		want      string
	}{
		"the last name":        {[]string{"web:1"}, id, "web:1", true, `reference "web:1" (must force) - container`},
		"also when stopped":    {[]string{"web:1"}, id, "web:1", false, "on node n2 is using its referenced image feed"},
		"the ID":               {[]string{"web:1"}, id, id, false, "feed00000000 (must be forced)"},
		"the ID when running":  {[]string{"web:1"}, id, "feed", true, "feed (cannot be forced)"},
		"the ID of two names":  {[]string{"web:1", "web:2"}, other, id, false, "referenced in multiple repositories"},
		"not one of two names": {[]string{"web:1", "web:2"}, id, "web:1", true, ""},
		"not another image":    {[]string{"web:1"}, other, "web:1", true, ""},
		"not an unknown name":  {[]string{"web:1"}, id, "api:1", true, ""},
	} {
		t.Run(name, func(t *testing.T) {
			engines := enginetest.StartMany(t, 2)
			engines[0].AddImage(enginetest.Image{ID: id, Tags: tc.tags})
			engines[1].AddImage(enginetest.Image{ID: tc.used})
			engines[1].AddContainer(enginetest.Container{Image: tc.used, ImageID: tc.used, Running: tc.running})
			c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
			err := c.Images.CheckUnused(t.Context(), tc.ref)
			if errdefs.IsConflict(err) != (tc.want != "") || !strings.Contains(clustertest.ErrText(err), tc.want) {
				t.Errorf("got %v, want %q", err, tc.want)
			}
		})
	}
}

func TestCheckUnused_knowsACopyWithAnotherID(t *testing.T) {
	engines := []*enginetest.Engine{
		enginetest.Start(t, enginetest.Config{}), enginetest.Start(t, enginetest.Config{Name: "n2", Quiet: true}),
	}
	engines[0].AddImage(enginetest.Image{ID: imageID("feed"), Tags: []string{"web:1"}})
	engines[1].Handle("POST", "/images/load", func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		engines[1].AddImage(enginetest.Image{ID: imageID("ab")})
		fmt.Fprintf(w, `{"stream":"Loaded image ID: %s"}`, imageID("ab"))
	})
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	made, err := createOnSecond(t, c, "web:1")
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Images.CheckUnused(t.Context(), "web:1"); !errdefs.IsConflict(err) {
		t.Errorf("with a container: %v", err)
	}
	engines[1].RemoveContainer(made)
	if err := c.Images.CheckUnused(t.Context(), "web:1"); err != nil {
		t.Errorf("before the event of the container's removal: %v", err)
	}
}
