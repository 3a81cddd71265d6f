package builds_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/builds"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func parsed(t *testing.T, query string) url.Values {
	t.Helper()
	values, err := url.ParseQuery(query)
	if err != nil {
		t.Fatal(err)
	}
	return values
}

// mustPlace places a build with BuildKit.
func mustPlace(t *testing.T, c *multiengine.Cluster, query string) *builds.Placement {
	t.Helper()
	place, err := c.Builds.PlaceBuildKit(t.Context(), parsed(t, query))
	if err != nil {
		t.Fatal(err)
	}
	return place
}

func TestPlaceBuild_choosesTheEngineAndWhatItIsSent(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	clustertest.AddContainers(engines[0], 1)
	clustertest.AddContainers(engines[2], 1)
	engines[0].AddImage(enginetest.Image{Tags: []string{"registry:5000/app:latest"}})
	engines[2].AddNetwork(enginetest.Network{Name: "local"})
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	for name, tc := range map[string]struct{ query, node, sent string }{
		"the emptiest":                    {"q=1", "n2", "q=1"},
		"as a build argument says":        {`buildargs={"constraint:node":"=n3","A":null}`, "n3", `buildargs={"A":null}`},
		"that has the image, without tag": {"t=registry:5000/app", "n1", "t=registry:5000/app"},
		"that has the cache":              {`t=UPPER&cachefrom=["registry:5000/app"]`, "n1", `t=UPPER&cachefrom=["registry:5000/app"]`},
		"whatever an invalid cache is":    {`cachefrom=x`, "n2", `cachefrom=x`},
		"that has the network":            {"networkmode=n3/local", "n3", "networkmode=local"},
		"with no negative limits":         {"memory=-1&cpuquota=-1&cpushares=x", "n2", "memory=-1&cpuquota=-1&cpushares=x"},
	} {
		t.Run(name, func(t *testing.T) {
			place, err := c.Builds.PlaceBuild(t.Context(), parsed(t, tc.query))
			if err != nil {
				t.Fatal(err)
			}
			defer place.Release()
			if got, want := place.Query.Encode(), parsed(t, tc.sent).Encode(); place.Engine.Name() != tc.node || got != want {
				t.Errorf("%s gets %s, want %s and %s", place.Engine.Name(), got, tc.node, want)
			}
		})
	}
}

func TestPlaceBuild_explainsWhatItRejects(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	engines[0].AddNetwork(enginetest.Network{Name: "local"})
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	for query, want := range map[string]string{
		`buildargs=["A"]`:                                       "error reading build args",
		`buildargs={"constraint:node":["n1"]}`:                  "error reading build arg constraint:node",
		`buildargs={"constraint:node":null}`:                    "constraint",
		`networkmode=local&buildargs={"constraint:node":"=n2"}`: "n2",
		`cpuquota=500000`:                                       "5 CPUs",
		`cpuquota=50000&cpuperiod=1000`:                         "50 CPUs",
	} {
		for kind, place := range map[string]func() error{
			"classic":  func() error { _, err := c.Builds.PlaceBuild(t.Context(), parsed(t, query)); return err },
			"BuildKit": func() error { _, err := c.Builds.PlaceBuildKit(t.Context(), parsed(t, query)); return err },
		} {
			if err := place(); !strings.Contains(clustertest.ErrText(err), want) {
				t.Errorf("%s, %s: %v, want %q", kind, query, err, want)
			}
		}
	}
}

func TestPlaceBuildKit_needsAnEngineThatHasIt(t *testing.T) {
	engines := []*enginetest.Engine{
		enginetest.Start(t, enginetest.Config{Name: "windows", OSType: "windows"}),
		enginetest.Start(t, enginetest.Config{Name: "podman", ID: "podman:1"}),
	}
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	_, err := c.Builds.PlaceBuildKit(t.Context(), nil)
	_, _, controlErr := c.Builds.BuildControl("client")
	for _, err := range []error{err, controlErr} {
		if !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), "DOCKER_BUILDKIT=0") {
			t.Errorf("error %v", err)
		}
	}
	place, err := c.Builds.PlaceBuild(t.Context(), nil)
	if err != nil {
		t.Fatalf("the classic builder: %v", err)
	}
	place.Release()
}
