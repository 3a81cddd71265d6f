package docker_test

import (
	"maps"
	"slices"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestRemove_findsAContainerThatWasRenamed(t *testing.T) {
	engine := newFake(t, "app@"+digest)
	e, given := run(t, engine), task("t1", &swarmv1.ContainerSpec{Image: "app@" + digest})
	if err := e.Prepare(t.Context(), given, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := e.Start(t.Context(), given); err != nil {
		t.Fatal(err)
	}
	renamed := slices.Collect(maps.Values(engine.Containers()))[0]
	engine.RemoveContainer(renamed.ID)
	renamed.Name = "other"
	engine.AddContainer(renamed)
	// A container of an image that was committed from the task has its labels.
	engine.AddContainer(enginetest.Container{Name: "users", Labels: renamed.Labels})

	if err := e.Remove(t.Context(), given); err != nil {
		t.Fatal(err)
	}
	if left := slices.Collect(maps.Values(engine.Containers())); len(left) != 1 || left[0].Name != "users" {
		t.Errorf("the containers %v are left, want only the user's", left)
	}
}
