package create_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestCreate_storesPlacementExpressionsInLabels(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{Name: "n1", Labels: []string{"rack=a"}})
	clustertest.AddBusybox(e)
	c := enginetest.Cluster(t, multiengine.Config{}, e)
	id, err := clustertest.Create(t.Context(), c, "web", `{"Image":"busybox","Env":["A=b","constraint:rack==a","affinity:image==~busybox","reschedule:on-node-failure","whitelist:node==n1|n2","B=constraint:x"],
		"Labels":{"mine":"<1>","com.docker.swarm.constraints":"[\"node==n1\"]"},"HostConfig":{"New":1.50},"Later":null}`)
	if err != nil {
		t.Fatal(err)
	}
	sent := string(e.Containers()[id].Config)
	swarmID := regexp.MustCompile(`"com.docker.swarm.id":"([0-9a-f]{64})",`)
	if !swarmID.MatchString(sent) {
		t.Errorf("no swarm ID in %s", sent)
	}
	want := `{"Image":"busybox","Env":["A=b","B=constraint:x"],"Labels":{"com.docker.swarm.affinities":"[\"image==~busybox\"]",` +
		`"com.docker.swarm.constraints":"[\"node==n1\",\"rack==a\"]","com.docker.swarm.reschedule-policies":"[\"on-node-failure\"]",` +
		`"com.docker.swarm.whitelists":"[\"node==n1|n2\"]","mine":"<1>"},"HostConfig":{"New":1.50},"Later":null}`
	if diff := cmp.Diff(want, swarmID.ReplaceAllString(sent, "")); diff != "" {
		t.Error(diff)
	}
	// The container can be found by its swarm ID, which it keeps.
	found, err := c.Container(swarmID.FindStringSubmatch(sent)[1])
	if err != nil || found.ID != id {
		t.Errorf("%v, %v", found, err)
	}
	kept, err := clustertest.Create(t.Context(), c, "moved", `{"Image":"busybox","Labels":{"com.docker.swarm.id":"`+clustertest.ID("1d")+`"}}`)
	if err != nil {
		t.Fatal(err)
	}
	if found, err := c.Container(clustertest.ID("1d")); err != nil || found.ID != kept {
		t.Errorf("a swarm ID that was given: %v, %v", found, err)
	}
}

func TestCreate_returnsTheErrorOfTheEngine(t *testing.T) {
	for _, tc := range []struct {
		status  int
		message string
	}{
		{400, "invalid reference format"},
		{404, "network web not found"},
		{404, "No such container: x"},
		{409, "Conflict. The container name is in use"},
		{500, "no space left on device"},
		{418, "tea"},
	} {
		t.Run(fmt.Sprint(tc.status, " ", tc.message), func(t *testing.T) {
			engines := enginetest.StartMany(t, 2)
			clustertest.AddBusybox(engines...)
			c := enginetest.Cluster(t, multiengine.Config{}, engines...)
			for _, e := range engines {
				e.Fail("POST", "/containers/create", tc.status, tc.message)
			}
			_, err := clustertest.Create(t.Context(), c, "web", `{"Image":"busybox"}`)
			var status *engine.StatusError
			if !errors.As(err, &status) || status.Status != tc.status || err.Error() != tc.message {
				t.Errorf("error %v", err)
			}
			asked := len(engines[0].Requests("POST /containers/create")) + len(engines[1].Requests("POST /containers/create"))
			if pulls := engines[0].Requests("POST /images/create"); asked != 1 || len(pulls) != 0 {
				t.Errorf("asked %d times, pulled %v", asked, pulls)
			}
		})
	}
}

// The engine may create the container although the client has hung up, so the cluster must
// know it.
func TestCreate_completesIfTheClientHangsUp(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{})
	clustertest.AddBusybox(e)
	c := enginetest.Cluster(t, multiengine.Config{}, e)
	ctx, hangUp := context.WithCancel(t.Context())
	e.Handle("POST", "/containers/create", func(w http.ResponseWriter, r *http.Request) {
		hangUp()
		if r.Context().Err() != nil {
			t.Error("the engine's request has ended")
		}
		w.WriteHeader(http.StatusCreated)
		fmt.Fprintf(w, `{"Id":%q}`, e.AddContainer(enginetest.Container{Name: "web"}))
	})
	id, err := clustertest.Create(ctx, c, "web", `{"Image":"busybox"}`)
	if err != nil {
		t.Fatal(err)
	}
	if found, err := c.Container("web"); err != nil || found.ID != id {
		t.Errorf("%v, %v", found, err)
	}
}

func TestCreate_noSuitableEngine(t *testing.T) {
	t.Run("no engines", func(t *testing.T) {
		c := enginetest.Cluster(t, multiengine.Config{})
		if _, err := clustertest.Create(t.Context(), c, "web", `{"Image":"busybox"}`); clustertest.ErrText(err) != "No nodes available in the cluster" {
			t.Error(err)
		}
	})
	t.Run("none is healthy", func(t *testing.T) {
		e := enginetest.Start(t, enginetest.Config{})
		c := enginetest.Cluster(t, clustertest.Fast(), e)
		e.Fail("GET", "/_ping", 500, "down")
		enginetest.WaitUnhealthy(t, c, 1)
		if _, err := clustertest.Create(t.Context(), c, "web", `{"Image":"busybox"}`); err == nil || !strings.HasPrefix(err.Error(), "No healthy node available in the cluster") {
			t.Error(err)
		}
	})
	t.Run("the suitable one does not answer", func(t *testing.T) {
		n1, n2 := enginetest.Start(t, enginetest.Config{Name: "n1"}), enginetest.Start(t, enginetest.Config{Name: "n2"})
		c := enginetest.Cluster(t, clustertest.Fast(), n1, n2)
		n2.Fail("GET", "/_ping", 500, "down")
		enginetest.WaitUnhealthy(t, c, 1)
		for node, want := range map[string]bool{"n2": true, "n9": false} {
			_, err := clustertest.Create(t.Context(), c, "web", `{"Image":"busybox","Env":["constraint:node==`+node+`"]}`)
			if err == nil || strings.Contains(err.Error(), "node n2 does not answer") != want {
				t.Errorf("for %s: %v", node, err)
			}
		}
	})
	t.Run("a constraint that none meets", func(t *testing.T) {
		e := enginetest.Start(t, enginetest.Config{})
		c := enginetest.Cluster(t, multiengine.Config{}, e)
		_, err := clustertest.Create(t.Context(), c, "web", `{"Image":"busybox","Env":["constraint:rack==z"]}`)
		if err == nil || !strings.Contains(err.Error(), "rack==z") {
			t.Error(err)
		}
	})
	t.Run("an answer that is none", func(t *testing.T) {
		e := enginetest.Start(t, enginetest.Config{})
		clustertest.AddBusybox(e)
		c := enginetest.Cluster(t, multiengine.Config{}, e)
		e.Handle("POST", "/containers/create", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"Warnings":[]}`) })
		_, err := clustertest.Create(t.Context(), c, "web", `{"Image":"busybox"}`)
		if err == nil || !strings.Contains(err.Error(), `engine n1: create gave no container ID: {"Warnings":[]}`) {
			t.Error(err)
		}
	})
}
