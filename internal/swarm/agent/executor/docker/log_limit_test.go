package docker_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/moby/moby/api/types/container"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor/docker"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestPrepare_limitsALogThatHasNoLimit(t *testing.T) {
	type options = map[string]string
	type config = container.LogConfig
	plain := config{Type: "json-file"}
	journal := config{Type: "journald"}
	with := func(key, value string) config { return config{Type: "json-file", Config: options{key: value}} }
	for name, c := range map[string]struct {
		engine, service config
		want            string
		probes          int
	}{
		"Docker's defaults":            {plain, config{}, "map[max-file:3 max-size:20m]", 1},
		"a size of the engine":         {with("max-size", "1g"), config{}, "map[]", 1},
		"a size of the service":        {plain, with("max-size", "1g"), "map[max-size:1g]", 0},
		"only files of the engine":     {with("max-file", "9"), config{}, "map[max-file:9 max-size:20m]", 1},
		"only files of the service":    {plain, with("max-file", "7"), "map[max-file:7 max-size:20m]", 1},
		"another driver of the engine": {journal, config{}, "map[]", 0},
		"another one of the service":   {plain, journal, "map[]", 0},
		"json-file against the engine": {journal, plain, "map[max-file:3 max-size:20m]", 0},
	} {
		t.Run(name, func(t *testing.T) {
			engine := newFake(t, "app:1")
			engine.Say("/info", map[string]any{"LoggingDriver": c.engine.Type})
			engine.Say("/containers/{id}/json", map[string]any{"HostConfig": map[string]any{"LogConfig": c.engine}})
			e := run(t, engine, func(c *docker.Config) { c.Carrier = carrier{} })
			enginetest.Eventually(t, "the stream of events is open", func() bool {
				return len(engine.Requests("GET /info")) > 0
			})
			for _, id := range []string{"t1", "t2"} {
				web := task(id, &swarmv1.ContainerSpec{Image: "app:1"})
				web.Spec.LogDriver = &swarmv1.Driver{Name: c.service.Type, Options: c.service.Config}
				if err := e.Prepare(t.Context(), web, nil); err != nil {
					t.Fatal(err)
				}
				var created container.CreateRequest
				asked := engine.asked()
				if err := json.Unmarshal(asked[len(asked)-1].body, &created); err != nil {
					t.Fatal(err)
				}
				if got := fmt.Sprint(created.HostConfig.LogConfig.Config); got != c.want {
					t.Errorf("%s has the log options %s, want %s", id, got, c.want)
				}
			}
			probes := len(engine.Requests("POST /containers/create")) - 2
			removed := len(engine.Requests("DELETE /containers"))
			if probes != c.probes || removed != c.probes {
				t.Errorf("%d probes were created and %d removed, want %d", probes, removed, c.probes)
			}
		})
	}
}
