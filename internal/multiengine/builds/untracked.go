package builds

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/skep/skep/internal/docker/engine"
)

// untrackedBuilds counts the open connections over which clients build on an engine while
// the cluster cannot see what they build. The zero value is ready to use.
type untrackedBuilds struct {
	mu   sync.Mutex
	open map[*engine.Engine]int // guarded by mu
}

// BeginUntrackedBuild records that a client builds on an engine over a connection that the
// cluster does not inspect. Until done has returned, [Builds.RefreshUntrackedBuilds]
// rereads the engine's images.
func (b *Builds) BeginUntrackedBuild(e *engine.Engine) (done func()) {
	u := &b.untracked
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.open == nil {
		u.open = map[*engine.Engine]int{}
	}
	u.open[e]++
	return func() {
		b.cluster.RefreshImages(context.Background(), e)
		u.mu.Lock()
		defer u.mu.Unlock()
		if u.open[e]--; u.open[e] == 0 {
			delete(u.open, e)
		}
	}
}

// RefreshUntrackedBuilds rereads the images of engines with untracked builds. It must be
// called before a request that depends on images, because its client may already have seen
// such a build finish.
func (b *Builds) RefreshUntrackedBuilds(ctx context.Context) {
	u := &b.untracked
	u.mu.Lock()
	engines := slices.Collect(maps.Keys(u.open))
	u.mu.Unlock()
	var refreshes sync.WaitGroup
	for _, e := range engines {
		refreshes.Go(func() { b.cluster.RefreshImages(ctx, e) })
	}
	refreshes.Wait()
}
