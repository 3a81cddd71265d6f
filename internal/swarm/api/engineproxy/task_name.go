package engineproxy

import (
	"context"
	"time"
)

// taskLookupTimeout limits how long an entry of the audit log waits for the engine to name a task.
const taskLookupTimeout = 2 * time.Second

// taskOf returns the name of the task of a container on the engine, or "".
func (u *upstream) taskOf(ctx context.Context, container string) string {
	ctx, cancel := context.WithTimeout(ctx, taskLookupTimeout)
	defer cancel()
	found, err := u.inspect(ctx, container)
	if err != nil || found.Config == nil {
		return ""
	}
	return found.Config.Labels["com.docker.swarm.task.name"]
}
