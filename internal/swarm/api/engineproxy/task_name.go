package engineproxy

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/skep/skep/internal/docker/engine"
)

// taskLookupTimeout limits how long an entry of the audit log waits for the engine to name a task.
const taskLookupTimeout = 2 * time.Second

// taskOf returns the name of the task of a container on the engine, or "".
func (u *upstream) taskOf(ctx context.Context, container string) string {
	ctx, cancel := context.WithTimeout(ctx, taskLookupTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://engine/containers/"+container+"/json", nil)
	if err != nil {
		return ""
	}
	resp, err := u.ask(r)
	if err != nil {
		return ""
	}
	defer resp.Body.Close()
	var found struct {
		Config struct{ Labels map[string]string }
	}
	if body, err := engine.ReadBody(resp.Body); err != nil || json.Unmarshal(body, &found) != nil {
		return ""
	}
	return found.Config.Labels["com.docker.swarm.task.name"]
}
