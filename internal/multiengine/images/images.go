// Package images manages the images of all engines: a pull, a load or a removal applies to every
// engine, and lists show each image once. It also copies images between engines.
package images

import "github.com/skep/skep/internal/multiengine/state"

// Images manages the images of all engines of a cluster. Its methods are safe for concurrent
// use.
type Images struct {
	cluster  *state.Cluster
	merged   imageCache
	local    localImages
	origins  imageOrigins
	copies   imageCopies
	expected expectedPulls
}

// New returns the images of a cluster.
func New(c *state.Cluster) *Images { return &Images{cluster: c} }
