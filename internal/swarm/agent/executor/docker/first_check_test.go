package docker_test

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor/docker"
	"github.com/skep/skep/internal/swarm/model/extension"
)

func TestPrepare_checksATaskWithMovedDataAtOnce(t *testing.T) {
	probe := []string{"CMD", "true"}
	every := func(interval time.Duration) *swarmv1.HealthConfig {
		return &swarmv1.HealthConfig{Test: probe, Interval: durationpb.New(interval)}
	}
	for name, c := range map[string]struct {
		api      string
		hasMoved bool
		service  *swarmv1.HealthConfig
		image    *container.HealthConfig
		want     string
	}{
		"data that may be new":        {"1.44", false, every(10 * time.Second), nil, "every 0s for 0s"},
		"a check of the service":      {"1.44", true, every(10 * time.Second), nil, "every 1s for 10s"},
		"a check of the image":        {"1.44", true, nil, &container.HealthConfig{Test: probe}, "every 1s for 30s"},
		"a start period of the image": {"1.44", true, every(5 * time.Second), &container.HealthConfig{StartPeriod: time.Minute}, "every 1s for 1m0s"},
		"a start interval of its own": {"1.44", true, every(time.Minute), &container.HealthConfig{StartInterval: time.Minute}, "every 0s for 0s"},
		"an old engine":               {"1.43", true, every(time.Minute), nil, "every 0s for 0s"},
		"no check":                    {"1.44", true, nil, nil, "none"},
	} {
		t.Run(name, func(t *testing.T) {
			engine := newFakeWithAPI(t, c.api, "app:1")
			engine.Say("/images/{name:.*}/json", map[string]any{"Id": "sha256:1", "Config": map[string]any{"Healthcheck": c.image}})
			e := run(t, engine, func(c *docker.Config) { c.Carrier = carrier{} })
			db := task("t1", &swarmv1.ContainerSpec{Image: "app:1", Healthcheck: c.service})
			extension.SetNotes(db, extension.TaskNotes{HasMovedData: c.hasMoved})
			if err := e.Prepare(t.Context(), db, nil); err != nil {
				t.Fatal(err)
			}
			var created container.CreateRequest
			asked := engine.asked()
			if err := json.Unmarshal(asked[len(asked)-1].body, &created); err != nil {
				t.Fatal(err)
			}
			got := "none"
			if h := created.Healthcheck; h != nil {
				got = fmt.Sprintf("every %s for %s", h.StartInterval, h.StartPeriod)
			}
			if got != c.want {
				t.Errorf("the checks during the start are %q, want %q", got, c.want)
			}
		})
	}
}
