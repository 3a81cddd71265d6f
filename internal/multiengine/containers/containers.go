// Package containers answers requests about containers: lists, inspect, statistics and execs. It
// also renames and removes them. Package create creates them.
package containers

import (
	"sync"

	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/multiengine/writebuffer"
)

// Containers answers requests about the containers of a cluster. Its methods are safe for
// concurrent use.
type Containers struct {
	cluster     *state.Cluster
	images      *images.Images
	refresh     ListRefresh
	responses   writebuffer.Pool
	stats       statsStreams
	formerNames formerNames

	mu    sync.Mutex
	execs execIndex // guarded by mu
}

// New returns the containers of a cluster.
func New(c *state.Cluster, images *images.Images, refresh ListRefresh) *Containers {
	return &Containers{cluster: c, images: images, refresh: refresh, execs: newExecIndex()}
}
