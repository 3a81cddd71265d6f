package docker_test

import (
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/moby/moby/api/types/container"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/agent/executor/docker"
)

func TestStart_needsANewContainerAfterAPortWasTaken(t *testing.T) {
	const taken = "Bind for 0.0.0.0:80 failed: port is already allocated"
	engine := newFake(t, "app@"+digest)
	e, web := run(t, engine), task("t1", &swarmv1.ContainerSpec{Image: "app@" + digest})
	if err := e.Prepare(t.Context(), web, nil); err != nil {
		t.Fatal(err)
	}
	first := slices.Collect(maps.Values(engine.Containers()))[0].ID
	var failed atomic.Bool
	engine.inspects(func(c *container.InspectResponse) {
		if c.ID == first && failed.Load() {
			c.State.Error = taken
		}
	})
	engine.Handle("POST", "/containers/"+first+"/start", func(w http.ResponseWriter, _ *http.Request) {
		failed.Store(true)
		http.Error(w, taken, http.StatusInternalServerError)
	})
	for range 2 { // the second call is that of a skep that has restarted
		_, err := e.Start(t.Context(), web)
		if port := (*executor.SetupError)(nil); !errors.As(err, &port) {
			t.Fatalf("got %v, want a SetupError", err)
		}
	}
	if starts := engine.Requests("POST /containers/" + first + "/start"); len(starts) != 1 {
		t.Errorf("the container was started %d times, want once", len(starts))
	}

	if err := e.Prepare(t.Context(), web, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := e.Start(t.Context(), web); err != nil {
		t.Fatal(err)
	}
	if now := slices.Collect(maps.Values(engine.Containers())); len(now) != 1 || now[0].ID == first {
		t.Errorf("got the containers %v, want only a new one", now)
	}
}

func TestStart_failsIfItsContainerLacksDNSAndLoadBalancing(t *testing.T) {
	cause := errors.New("no memory for the table")
	for sandbox, want := range map[string]error{"own": cause, "of a former container": nil} {
		engine := newFake(t, "app@"+digest)
		engine.inspects(func(c *container.InspectResponse) { c.NetworkSettings.SandboxKey = "own" })
		e := run(t, engine, func(cfg *docker.Config) { cfg.Carrier = carrier{failed: map[string]error{sandbox: cause}} })
		web := task("t1", &swarmv1.ContainerSpec{Image: "app@" + digest})
		if err := e.Prepare(t.Context(), web, nil); err != nil {
			t.Fatal(err)
		}
		if _, err := e.Start(t.Context(), web); !errors.Is(err, want) {
			t.Errorf("with an error in the namespace %q: got %v, want %v", sandbox, err, want)
		}
	}
}
