package create

import (
	"context"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
)

// isRetryable reports whether a create that failed with err may succeed on another engine or
// later. An invalid request does not. Neither is a name conflict retried: the next engine
// would accept the name, which would then exist twice.
func isRetryable(err error) bool {
	return !errdefs.IsInvalidArgument(err) && !errdefs.IsConflict(err)
}

// retryCreate makes another attempt, preferably on an engine that has not been tried.
func (cr *Creator) retryCreate(ctx context.Context, r *Request) ([]byte, error) {
	untried := map[*engine.Engine]bool{}
	for _, e := range cr.cluster.Engines() {
		if !r.tried[e] && (r.Only == nil || r.Only[e]) {
			untried[e] = true
		}
	}
	if len(untried) > 0 {
		fresh, before := *r, len(r.tried)
		fresh.Only = untried
		if answer, err := cr.CreateParsed(ctx, &fresh); err == nil || len(r.tried) > before {
			return answer, err
		}
	}
	return cr.CreateParsed(ctx, r)
}
