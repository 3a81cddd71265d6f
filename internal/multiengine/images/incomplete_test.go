package images_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

// withIncompleteImage returns two engines with containerd's store. The first lists web:1 as Engine 28 does
// after a pull that has skipped layers.
func withIncompleteImage(t *testing.T) (engines []*enginetest.Engine, id string) {
	engines, id = enginetest.StartMany(t, 2), imageID("feed")
	clustertest.UseContainerdStore(engines...)
	engines[0].AddImage(enginetest.Image{ID: id, Tags: []string{"web:1"}, Digests: []string{id}})
	return engines, id
}

func createOnSecond(t *testing.T, c *multiengine.Cluster, image string) (string, error) {
	body := fmt.Sprintf(`{"Image":%q,"Env":["constraint:node==n2"]}`, image)
	return clustertest.Create(t.Context(), c, "", body)
}

func inBothProducts(t *testing.T, test func(*testing.T, func(...*enginetest.Engine) *multiengine.Cluster)) {
	t.Run("standalone", func(t *testing.T) {
		test(t, func(engines ...*enginetest.Engine) *multiengine.Cluster {
			return enginetest.Cluster(t, multiengine.Config{}, engines...)
		})
	})
	t.Run("swarm", func(t *testing.T) {
		test(t, func(engines ...*enginetest.Engine) *multiengine.Cluster {
			return (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
		})
	})
}

func TestIncompleteImage_isPulledByItsDigest(t *testing.T) {
	inBothProducts(t, func(t *testing.T, manage func(...*enginetest.Engine) *multiengine.Cluster) {
		engines, id := withIncompleteImage(t)
		engines[1].Publish(enginetest.Image{ID: imageID("bad"), Tags: []string{"web:1"}})
		engines[1].Publish(enginetest.Image{ID: id, Digests: []string{"web@" + id}})
		c := manage(engines...)
		if on := names(c.Images.EnginesWith(c.Images.Meaning("web@" + id))); on != "n1" {
			t.Errorf("by its digest, the image is on %q", on)
		}
		made, err := createOnSecond(t, c, "web:1")
		if got := engines[1].Containers()[made].ImageID; err != nil || got != id {
			t.Errorf("created with %q, %v", got, err)
		}
	})
}

func TestIncompleteImage_isNotCopied(t *testing.T) {
	inBothProducts(t, func(t *testing.T, manage func(...*enginetest.Engine) *multiengine.Cluster) {
		engines, id := withIncompleteImage(t)
		engines[1].Publish(enginetest.Image{ID: imageID("bad"), Tags: []string{"web:1"}})
		c := manage(engines...)
		failed := map[string]error{}
		_, failed["create"] = createOnSecond(t, c, "web:1")
		_, failed["create by ID"] = createOnSecond(t, c, id)
		_, failed["task"] = c.Images.BringImage(t.Context(), engines[1].Address(), "web:1", []string{id})
		failed["copy"] = c.Images.CopyImage(t.Context(), "web:1", nil, func([]byte) error { return nil })
		for what, err := range failed {
			// After "not found", clients would pull the tag.
			if !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), "node n1 cannot export") {
				t.Errorf("%s: %v", what, err)
			}
		}
		if loads := engines[1].Requests("POST /images/load"); len(loads) > 0 {
			t.Errorf("n2 has got %q", loads)
		}
	})
}

func TestIncompleteImage_isCopiedFromANodeWithAllLayers(t *testing.T) {
	engines, id := withIncompleteImage(t)
	whole := enginetest.Start(t, enginetest.Config{Name: "n3"})
	clustertest.UseContainerdStore(whole)
	whole.AddImage(enginetest.Image{ID: id, Tags: []string{"web:1"}, Digests: []string{"web@" + id}})
	c := sorted(t, multiengine.Config{}, append(engines, whole)...)
	if _, err := createOnSecond(t, c, id); err != nil {
		t.Error(err)
	}
	if err := c.Images.CopyImage(t.Context(), "web:1", nil, func([]byte) error { return nil }); err != nil {
		t.Error(err)
	}
	if saves := engines[0].Requests("GET /images/get"); len(saves) > 0 || !engines[1].HasImage("web:1") {
		t.Errorf("n1 was asked for %q, and n2 has %+v", saves, engines[1].Images())
	}
}
