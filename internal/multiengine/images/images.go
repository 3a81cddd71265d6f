// Package images manages the images of all engines: a pull, a load or a removal applies to every
// engine, and lists show each image once. It decides which image a name means (see [Meaning]), and
// copies images between engines.
package images

import (
	"github.com/skep/skep/internal/lib/coalesce"
	"github.com/skep/skep/internal/multiengine/state"
)

// Images manages the images of all engines of a cluster. Its methods are safe for concurrent
// use.
type Images struct {
	cluster  *state.Cluster
	records  recordStore
	meanings meaningCache
	tagTimes tagTimes
	changes  nameChanges
	merged   imageCache
	origins  imageOrigins
	copies   imageCopies
	exports  exportCache
	expected expectedPulls

	refreshes coalesce.Group[struct{}] // by the engine's address
}

// New returns the images of a cluster.
func New(c *state.Cluster) *Images {
	if c.InSwarm() {
		return &Images{cluster: c, records: c.Config.Swarm}
	}
	return &Images{cluster: c, records: &memoryRecords{}}
}

// Close releases the archives that are kept for further copies. Copies still work afterwards.
func (im *Images) Close() { im.exports.stop() }
