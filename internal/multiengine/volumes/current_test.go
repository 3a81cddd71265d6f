package volumes_test

import (
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestInspectAndList_describeTheCurrentCopy(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	for i, labels := range []map[string]string{{"a": "1"}, nil, {"a": "3"}} {
		engines[i].AddVolume(enginetest.Volume{Name: "db", Mountpoint: "/on/" + engines[i].Name(), Labels: labels})
	}
	swarm := new(clustertest.Swarm)
	c := swarm.Manage(t, multiengine.Config{}, engines...)
	inspect := func(ref, want string) {
		t.Helper()
		body, err := c.Volumes.InspectVolume(t.Context(), ref, apiversion.Max)
		if err != nil || !strings.Contains(string(body), "/on/"+want) {
			t.Errorf("inspect %s: got %s, %v, want the copy on %s", ref, body, err, want)
		}
	}
	for _, current := range []string{"n1", "n2", "n3"} {
		swarm.SetVolume("db", recordOn(current))
		inspect("db", current)
		inspect("n1/db", "n1")
		body, err := c.Volumes.ListVolumes(t.Context(), apifilter.Args{})
		if err != nil || !strings.Contains(string(body), "/on/"+current) || strings.Count(string(body), "/on/") != 1 {
			t.Errorf("list: got %s, %v, want the copy on %s", body, err, current)
		}
	}
	swarm.SetVolume("db", recordOn("away n1"))
	if body, err := c.Volumes.InspectVolume(t.Context(), "db", apiversion.Max); !errdefs.IsUnavailable(err) {
		t.Errorf("with the current copy out of reach: got %s, %v", body, err)
	}
}
