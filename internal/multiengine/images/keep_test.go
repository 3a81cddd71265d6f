package images_test

import (
	"testing"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestKeep_failsIfNoEngineHasTheImage(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	engines[1].AddImage(named(app, "app:1"))
	c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
	if err := c.Images.Keep(t.Context(), []string{app.ID()}); err != nil {
		t.Errorf("for an image in a classic store, got %v", err)
	}
	if err := c.Images.Keep(t.Context(), []string{forged.ID()}); err == nil {
		t.Error("an image that no engine has counts as kept")
	}
}
