package swarmstate_test

import (
	"slices"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

func TestNeededImages(t *testing.T) {
	named := func(image string) *swarmv1.TaskSpec {
		return &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: image}}}
	}
	withImage := func(digest string, ids ...string) *swarmv1.TaskSpec {
		return extension.WithImageRecord(named("app"), &swarmv1.ResolvedImage{Digest: digest, Ids: ids})
	}
	built, pulled := service("built"), service("pulled")
	built.Spec.Task = withImage("", "current", "other store")
	built.PreviousSpec = &swarmv1.ServiceSpec{Task: withImage("", "previous")}
	pulled.Spec.Task = withImage("sha256:1", "in a registry")
	pulled.PreviousSpec = &swarmv1.ServiceSpec{Task: named("example.org/unresolved")}
	exact, hex := service("exact"), strings.Repeat("a", 64)
	exact.Spec.Task, exact.PreviousSpec = named(hex), &swarmv1.ServiceSpec{Task: named("app@sha256:" + hex)}
	got := open(t, built, pulled, exact, service("empty")).NeededImages()
	slices.Sort(got)
	want := []string{
		"current", "docker.io/library/app@sha256:" + hex, "example.org/unresolved",
		"other store", "previous", "sha256:" + hex,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
