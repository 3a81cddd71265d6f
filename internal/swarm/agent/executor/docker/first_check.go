package docker

import (
	"cmp"
	"context"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client/pkg/versions"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

const (
	// defaultCheckInterval is that of an engine's health checks.
	defaultCheckInterval = 30 * time.Second
	// firstCheckInterval is the time between the checks of a task with moved data, until one succeeds.
	firstCheckInterval = time.Second
	// startIntervalAPI is the first version of the API with HealthConfig.StartInterval.
	startIntervalAPI = "1.44"
)

// hastenHealthcheck returns the health check for the container of a task. own is that of its service, and may be nil.
//
// An engine runs the first check only after a whole interval, and the task gets no clients until then. That would prolong each
// failover and each move. So a task with moved data is checked every second at first. Without a start period, it gets one
// that ends at the time of the usual first check, so the earlier failures do not count.
//
// Other tasks keep their checks. A database that is being created answers some checks before it is ready.
func (e *Executor) hastenHealthcheck(ctx context.Context, t *swarmv1.Task, image string, own *container.HealthConfig) *container.HealthConfig {
	if !extension.NotesOf(t).HasMovedData || versions.LessThan(e.engine.api().ClientVersion(), startIntervalAPI) {
		return own
	}
	found, err := e.inspectImage(ctx, image)
	if err != nil || found == nil || found.Config == nil {
		return own // the creation of the container reports what is wrong with the image
	}
	next := *cmp.Or(own, new(container.HealthConfig))
	inherited := cmp.Or(found.Config.Healthcheck, new(container.HealthConfig))
	interval := cmp.Or(next.Interval, inherited.Interval, defaultCheckInterval)
	hasCheck := len(next.Test)+len(inherited.Test) > 0
	if !hasCheck || interval <= firstCheckInterval || cmp.Or(next.StartInterval, inherited.StartInterval) > 0 {
		return own
	}
	next.StartInterval = firstCheckInterval
	next.StartPeriod = max(cmp.Or(next.StartPeriod, inherited.StartPeriod), interval)
	return &next
}
