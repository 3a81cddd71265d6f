package deployments

import (
	"context"
	"maps"
	"time"

	"github.com/skep/skep/internal/deploy"
	"github.com/skep/skep/internal/swarm/model/history"
)

const (
	// historyTimeout is how long a page waits for a history.
	historyTimeout = 3 * time.Second
	// historyLifetime is how long an answer is used again. Open pages are rendered several times a second during a
	// deploy, and each request needs a connection.
	historyLifetime = 3 * time.Second
)

type cachedHistory struct {
	history history.History
	err     error
	read    time.Time
}

// History returns the last deploys of a stack, by any client. Its error may be [deploy.ErrNoHistory].
func (r *Runner) History(ctx context.Context, stack string) (history.History, error) {
	r.mu.Lock()
	maps.DeleteFunc(r.histories, func(_ string, c cachedHistory) bool { return time.Since(c.read) > historyLifetime })
	cached, ok := r.histories[stack]
	r.mu.Unlock()
	if ok {
		return cached.history, cached.err
	}
	limited, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	h, err := deploy.History(limited, r.api, stack)
	if ctx.Err() == nil { // a browser that leaves says nothing about the API
		r.mu.Lock()
		r.histories[stack] = cachedHistory{h, err, time.Now()}
		r.mu.Unlock()
	}
	return h, err
}
