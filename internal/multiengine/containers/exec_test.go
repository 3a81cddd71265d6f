package containers_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestExecEngine(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	c := enginetest.Cluster(t, clustertest.Fast(), engines...)
	execOn := func(e *enginetest.Engine, id string) {
		e.Handle("GET", "/exec/"+id+"/json", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") })
	}
	asked := func(id string) int {
		n := 0
		for _, e := range engines {
			n += len(e.Requests("GET /exec/" + id))
		}
		return n
	}
	made, forgotten := clustertest.ID("1"), clustertest.ID("2")
	e, err := c.Container("none")
	if err == nil {
		t.Fatal(e)
	}
	execOn(engines[1], made)
	execOn(engines[2], forgotten)

	// An exec created by another manager is searched for once.
	for range 3 {
		found, err := c.Containers.ExecEngine(t.Context(), forgotten)
		if err != nil || found.Name() != "n3" {
			t.Fatalf("%v, %v", found, err)
		}
	}
	if n := asked(forgotten); n > 3 {
		t.Errorf("asked %d times", n)
	}
	// An exec created by this manager is not searched for.
	on, err := c.Containers.ExecEngine(t.Context(), forgotten)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Containers.RememberExec(made, on); err != nil {
		t.Fatal(err)
	}
	if found, err := c.Containers.ExecEngine(t.Context(), made); err != nil || found != on || asked(made) != 0 {
		t.Errorf("%v, %v, asked %d times", found, err, asked(made))
	}
	for _, id := range []string{"short", clustertest.ID("9")} {
		if _, err := c.Containers.ExecEngine(t.Context(), id); clustertest.ErrText(err) != "No such exec instance: "+id {
			t.Errorf("%s: %v", id, err)
		}
	}
	if asked("short") != 0 {
		t.Error("engines are asked for what cannot be an ID")
	}
	engines[2].Fail("GET", "/_ping", 500, "down")
	enginetest.WaitUnhealthy(t, c, 1)
	if _, err := c.Containers.ExecEngine(t.Context(), forgotten); err == nil || !strings.HasPrefix(err.Error(), "Exec "+forgotten+" is on unhealthy node n3: ") {
		t.Errorf("on an engine that is down: %v", err)
	}
}

// The engine of the exec left the cluster and came back as a new member.
func TestExecEngine_findsAnEngineThatRejoined(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{Name: "n1"})
	id := clustertest.ID("1")
	e.Handle("GET", "/exec/"+id+"/json", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") })
	c, lists := clustertest.Follow(t, multiengine.Config{}, e)
	lists <- []string{e.Address()}
	enginetest.WaitHealthy(t, c, 1)
	if _, err := c.Containers.ExecEngine(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	lists <- nil
	enginetest.Eventually(t, "it has left", func() bool { return len(c.Reporter.Info().SystemStatus) == 4 })
	lists <- []string{e.Address()}
	enginetest.WaitHealthy(t, c, 1)
	if found, err := c.Containers.ExecEngine(t.Context(), id); err != nil || !found.Answers() {
		t.Errorf("%v, %v", found, err)
	}
}
