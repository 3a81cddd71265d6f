// Package images manages the images of all engines: a pull, a load or a removal applies to every
// engine, and lists show each image once. It decides which image a name means (see [Meaning]), and
// copies images between engines.
package images

import (
	"context"
	"slices"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/lib/coalesce"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/multiengine/fanout"
	"github.com/skep/skep/internal/multiengine/state"
)

// Images manages the images of all engines of a cluster. Its methods are safe for concurrent
// use.
type Images struct {
	cluster  *state.Cluster
	records  RecordStore
	changes  nameChanges
	copies   imageCopies
	exports  exportCache
	expected expectedPulls

	refreshes coalesce.Group[struct{}] // by the engine's address
}

// New returns the images of a cluster. A swarm stores their records itself. Otherwise they are in records, or in memory
// if that is nil.
func New(c *state.Cluster, records RecordStore) *Images {
	if c.InSwarm() {
		records = c.Config.Swarm
	} else if records == nil {
		records = &memoryRecords{byKey: map[string][]byte{}}
	}
	return &Images{cluster: c, records: records, changes: nameChanges{
		wake: wake.New(), recheck: wake.New(),
		lists: map[*engine.Engine]engine.ImageSet{}, pending: map[string][]nameChange{},
	}}
}

const rereadTimeout = 5 * time.Second

// reread reads the images of engines again, and returns the engines that have answered. Concurrent calls share their
// requests: a deploy resolves many names at a time, and containerd's store reads all manifests for each list.
func (im *Images) reread(ctx context.Context, engines []*engine.Engine) []*engine.Engine {
	engines = slices.DeleteFunc(engines, func(e *engine.Engine) bool { return !e.Answers() })
	read := func(ctx context.Context, e *engine.Engine) (struct{}, error) {
		defer im.EngineChanged(e)
		return im.refreshes.Do(ctx, e.Address().String(), func(ctx context.Context) (struct{}, error) {
			return struct{}{}, e.RefreshImages(ctx)
		})
	}
	_, failed := fanout.Split(fanout.Ask(context.WithoutCancel(ctx), engines, rereadTimeout, read))
	return succeeded(engines, failed)
}
