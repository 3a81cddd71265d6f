package images_test

import (
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestLocalOnly_restrictsImagesThatNoRegistryHas(t *testing.T) {
	id := imageID("feed")
	for name, tc := range map[string]struct {
		digest string // of the image web:1 on n2
		api    string // of n2
		before func(n2 *enginetest.Engine)
		ref    string
		want   string // the engines; "" for no restriction
	}{
		"a built one":                       {ref: "web:1", want: "n2"},
		"one by its ID":                     {digest: "web@" + imageID("d"), ref: id, want: "n2"},
		"not one with a registry's digest":  {digest: "web@" + imageID("d"), ref: "web:1"},
		"one whose digest has another name": {digest: "api@" + imageID("d"), ref: "web:1", want: "n2"},
		"one whose digest is its ID":        {digest: "web@" + id, ref: "web:1", want: "n2"},
		"not one with an identity": {digest: "web@" + id, api: "1.53", ref: "web:1", before: func(e *enginetest.Engine) {
			e.Say("/images/"+id+"/json", map[string]any{"Identity": map[string]any{"Pull": []any{map[string]string{"Repository": "docker.io/library/web"}}}})
		}},
		"none that is nowhere": {ref: "api:1"},
	} {
		t.Run(name, func(t *testing.T) {
			engines := []*enginetest.Engine{enginetest.Start(t, enginetest.Config{}), enginetest.Start(t, enginetest.Config{Name: "n2", API: tc.api})}
			image := enginetest.Image{ID: id, Tags: []string{"web:1"}}
			if tc.digest != "" {
				image.Digests = []string{tc.digest}
			}
			if tc.digest == "web@"+id {
				clustertest.UseContainerdStore(engines[1])
			}
			engines[1].AddImage(image)
			if tc.before != nil {
				tc.before(engines[1])
			}
			c := enginetest.Cluster(t, multiengine.Config{}, engines...)
			if on, err := c.Images.LocalOnly(t.Context(), c.Images.Meaning(tc.ref)); err != nil || names(on) != tc.want {
				t.Errorf("restricted to %q, %v, want %q", names(on), err, tc.want)
			}
		})
	}
}

func TestLocalOnly_followsChanges(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	engines[0].AddImage(enginetest.Image{Tags: []string{"web:1"}})
	c := enginetest.Cluster(t, clustertest.Fast(), engines...)
	if on, err := c.Images.LocalOnly(t.Context(), c.Images.Meaning("web:1")); err != nil || names(on) != "n1" {
		t.Fatalf("on %s, %v", names(on), err)
	}
	engines[1].AddImage(enginetest.Image{Tags: []string{"web:1"}})
	c.RefreshImages(t.Context(), c.ByAddress()[engines[1].Address()])
	if on, err := c.Images.LocalOnly(t.Context(), c.Images.Meaning("web:1")); err != nil || on != nil {
		t.Errorf("on every engine, but restricted to %s, %v", names(on), err)
	}
	for _, e := range engines {
		e.Down()
	}
	enginetest.WaitUnhealthy(t, c, 2)
	_, err := c.Images.LocalOnly(t.Context(), c.Images.Meaning("web:1"))
	if !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), "does not answer") {
		t.Errorf("on no engine that answers: %v", err)
	}
}

// For "no such image", the client would pull the name, and run an older image.
func TestCreate_namesTheLostEngineOfAnImageThatMayBeABuild(t *testing.T) {
	engines, id := enginetest.StartMany(t, 2), imageID("feed")
	clustertest.UseContainerdStore(engines...)
	engines[0].AddImage(enginetest.Image{ID: id, Tags: []string{"web:1"}, Digests: []string{"web@" + id}})
	c := (&clustertest.Swarm{}).Manage(t, clustertest.Fast(), engines...)
	engines[0].Down()
	enginetest.WaitUnhealthy(t, c, 1)
	_, err := createOnSecond(t, c, "web:1")
	if !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), "only on node n1, which does not answer") {
		t.Errorf("got %v, want an error that names n1", err)
	}
}
