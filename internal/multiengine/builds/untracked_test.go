package builds_test

import (
	"testing"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestUntrackedBuild_imagesAreKnownWhileItRunsAndWhenItEnds(t *testing.T) {
	engine := enginetest.Start(t, enginetest.Config{Quiet: true}) // as BuildKit, which sends no events for some images
	c := enginetest.Cluster(t, multiengine.Config{}, engine)
	build := func(name string) { engine.AddImage(enginetest.Image{Tags: []string{name}}) }
	known := func(name string) bool { return len(c.Images.EnginesWith(c.Images.Meaning(name))) == 1 }
	done := c.BeginUntrackedBuild(c.Engines()[0])
	build("first:1")
	if c.Builds.RefreshUntrackedBuilds(t.Context()); !known("first:1") {
		t.Error("an image is missing during the build")
	}
	build("last:1")
	if done(); !known("last:1") {
		t.Error("an image is missing after the build")
	}
	engine.ForgetRequests()
	if c.Builds.RefreshUntrackedBuilds(t.Context()); len(engine.Requests("GET /images/json")) > 0 {
		t.Error("images are read again although no build runs")
	}
}
