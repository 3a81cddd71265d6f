package swarmstate_test

import (
	"slices"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/extension"
)

func TestNeededImages(t *testing.T) {
	withImage := func(digest string, ids ...string) *swarmv1.TaskSpec {
		spec := &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: "app"}}}
		return extension.WithImageRecord(spec, &swarmv1.ResolvedImage{Digest: digest, Ids: ids})
	}
	built, pulled := service("built"), service("pulled")
	built.Spec.Task = withImage("", "current", "other store")
	built.PreviousSpec = &swarmv1.ServiceSpec{Task: withImage("", "previous")}
	pulled.Spec.Task = withImage("sha256:1", "in a registry")
	got := open(t, built, pulled, service("empty")).NeededImages()
	if want := []string{"current", "other store", "previous"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
