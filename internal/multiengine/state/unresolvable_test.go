package state_test

import (
	"testing"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/testing/enginetest"
)

// An address in the discovery may be invalid, and may be removed again before the engine was
// ever reached.
func TestMembers_anUnresolvableHostJoinsAndLeaves(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{Name: "n1", IP: "10.0.0.1"})
	const lost = "no..such..host:2375" // fails without a query to a name server
	c, lists := clustertest.Follow(t, multiengine.Config{}, e)
	for range 3 {
		lists <- []string{e.Address(), lost}
		enginetest.WaitHealthy(t, c, 1)
		enginetest.Eventually(t, "it is shown with its error", func() bool {
			got := clustertest.InfoRows(c, lost)
			return got["Status"] == "Pending" && got["Name"] == "(unknown)" && got["Error"] != ""
		})
		lists <- []string{e.Address()}
		enginetest.Eventually(t, "it is gone", func() bool { return len(clustertest.InfoRows(c, lost)) == 0 })
	}
	if clustertest.InfoRows(c, e.Address())["Status"] != "Healthy" {
		t.Error("the other engine has suffered")
	}
}

// A host name may no longer resolve while connections still work, for example through a proxy.
// The address of published ports is then unknown, and everything else works.
func TestMembers_anEngineWhoseNameDoesNotResolve(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{Name: "n1", IP: "no..such..host"})
	id := e.AddContainer(enginetest.Container{Name: "web", Running: true})
	c, lists := clustertest.Follow(t, multiengine.Config{}, e)
	lists <- []string{e.Address()}
	enginetest.WaitHealthy(t, c, 1)
	body, err := c.Containers.Inspect(t.Context(), "web", nil, apiversion.Base)
	if err != nil {
		t.Fatal(err)
	}
	got := clustertest.Decode[struct {
		ID   string `json:"Id"`
		Node state.NodeInfo
	}](t, body)
	if got.ID != id || got.Node.Name != "n1" || got.Node.IP != "" || got.Node.Addr != "no..such..host:2375" {
		t.Errorf("%+v", got)
	}
	lists <- nil
	enginetest.Eventually(t, "it is gone", func() bool {
		return c.Reporter.Info().Containers == 0 && len(clustertest.InfoRows(c, e.Address())) == 0
	})
}
