package multiengine_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/containers"
	"github.com/skep/skep/internal/testing/enginetest"
)

// inBothModes runs a test with one engine, with and without StandaloneSwarm.
func inBothModes(t *testing.T, test func(t *testing.T, e *enginetest.Engine, c *multiengine.Cluster, standalone bool)) {
	for name, standalone := range map[string]bool{"default": false, "standalone": true} {
		t.Run(name, func(t *testing.T) {
			e := enginetest.StartMany(t, 1)[0]
			clustertest.AddBusybox(e)
			cfg := clustertest.Impatient()
			cfg.StandaloneSwarm, cfg.NodeNames = standalone, true
			test(t, e, enginetest.Cluster(t, cfg, e), standalone)
		})
	}
}

func TestStandaloneSwarm_listsContainersOfADeadEngineOnlyWithAll(t *testing.T) {
	inBothModes(t, func(t *testing.T, e *enginetest.Engine, c *multiengine.Cluster, standalone bool) {
		e.AddContainer(clustertest.Web("a"))
		listed := func(all bool) bool { return clustertest.ListNames(t, c, containers.ListOptions{All: all}) != "" }
		enginetest.Eventually(t, "the container is listed", func() bool { return listed(false) })
		e.Down()
		enginetest.Eventually(t, "the engine is down", func() bool { return len(c.Answering()) == 0 })
		if listed(false) == standalone || !listed(true) {
			t.Errorf("listed without all: %t, with all: %t", listed(false), listed(true))
		}
	})
}

func TestStandaloneSwarm_keepsThePortsOfContainersThatDoNotRun(t *testing.T) {
	inBothModes(t, func(t *testing.T, _ *enginetest.Engine, c *multiengine.Cluster, standalone bool) {
		const body = `{"Image":"busybox","HostConfig":{"PortBindings":{"80/tcp":[{"HostPort":"80"}]}}}`
		if _, err := clustertest.Create(t.Context(), c, "first", body); err != nil {
			t.Fatal(err)
		}
		_, err := clustertest.Create(t.Context(), c, "second", body)
		if strings.Contains(clustertest.ErrText(err), "[port 80 (Bridge mode)]") != standalone {
			t.Errorf("got %v", err)
		}
	})
}

func TestStandaloneSwarm_beginsARefusalForMemoryLikeSwarm(t *testing.T) {
	inBothModes(t, func(t *testing.T, _ *enginetest.Engine, c *multiengine.Cluster, standalone bool) {
		_, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox","HostConfig":{"Memory":1125899906842624}}`)
		if strings.HasPrefix(clustertest.ErrText(err), "no resources available to schedule container") != standalone {
			t.Errorf("got %v", err)
		}
	})
}

func TestStandaloneSwarm_inspectsNetworksAndVolumesLikeTheEngine(t *testing.T) {
	inBothModes(t, func(t *testing.T, e *enginetest.Engine, c *multiengine.Cluster, standalone bool) {
		id := clustertest.CreateNetwork(t, c, `{"Name":"net"}`)
		if _, err := c.Volumes.CreateVolume(t.Context(), []byte(`{"Name":"data"}`), apiversion.Max); err != nil {
			t.Fatal(err)
		}
		const network, volume = `{"Name":"net","Id":"x"}`, `{"Name":"data","Driver":"local"}`
		e.Handle(http.MethodGet, "/networks/"+id, clustertest.Respond(network))
		e.Handle(http.MethodGet, "/volumes/data", clustertest.Respond(volume))
		got, err := c.Networks.InspectNetwork(t.Context(), "n1/net", nil, apiversion.Base)
		if err != nil || (string(got) == network) != standalone {
			t.Errorf("got the network %s, %v", got, err)
		}
		got, err = c.Volumes.InspectVolume(t.Context(), "n1/data", apiversion.Max)
		if err != nil || (string(got) == volume) != standalone {
			t.Errorf("got the volume %s, %v", got, err)
		}
	})
}
