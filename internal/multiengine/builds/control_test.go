package builds_test

import (
	"strings"
	"testing"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/builds"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

// controlOn returns the node of a new control connection, and ends the connection with the test.
func controlOn(t *testing.T, c *multiengine.Cluster, client string) string {
	t.Helper()
	e, done, err := c.Builds.BuildControl(client)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(done)
	return e.Name()
}

func TestBuildControl_prefersTheLabelAndAvoidsMaintenance(t *testing.T) {
	engines := []*enginetest.Engine{
		enginetest.Start(t, enginetest.Config{Name: "n1"}),
		enginetest.Start(t, enginetest.Config{Name: "n2"}),
		enginetest.Start(t, enginetest.Config{Name: "n3", Labels: []string{builds.LabelBuilder + "=true"}}),
	}
	c := sorted(t, multiengine.Config{}, engines...)
	for i, want := range []string{"n3", "n1", "n2"} {
		if on := controlOn(t, c, strings.Repeat("x", i)); on != want {
			t.Errorf("connected to %s, want %s", on, want)
		}
		c.ByAddress()["unix:///run/"+want+".sock"].SetMaintenance(true)
	}
	if _, _, err := c.Builds.BuildControl("late"); !strings.Contains(clustertest.ErrText(err), "maintenance") {
		t.Errorf("with all in maintenance: %v", err)
	}
	if on := controlOn(t, c, ""); on != "n3" {
		t.Errorf("a client with a connection to n3 gets another one to %s", on)
	}
}

func TestBuildControl_keepsAClientTogether(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	c := sorted(t, clustertest.Fast(), engines...)
	if first := controlOn(t, c, "client"); first != "n1" {
		t.Fatalf("connected to %s", first)
	}
	engines[0].Down()
	enginetest.WaitUnhealthy(t, c, 1)
	second, done, err := c.Builds.BuildControl("client")
	if err != nil || second.Name() != "n2" {
		t.Fatalf("connected to %v, %v, when n1 is gone", second, err)
	}
	engines[0].Up()
	enginetest.WaitHealthy(t, c, 2)
	if on := sessionOn(t, c, "s", "client"); on != "n2" {
		t.Errorf("the session is on %s, want the node of the newest connection", on)
	}
	done()
	if on := controlOn(t, c, "client"); on != "n1" {
		t.Errorf("connected to %s, want the node of the connection that is left", on)
	}
}
