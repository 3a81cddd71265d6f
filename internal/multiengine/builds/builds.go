// Package builds chooses the engines of image builds, and makes all requests of one build reach the
// same engine.
package builds

import (
	"sync"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/networks"
	"github.com/skep/skep/internal/multiengine/state"
)

// Builds places builds on the engines of a cluster. Its methods are safe for concurrent use.
type Builds struct {
	cluster  *state.Cluster
	networks *networks.Networks

	bindings engineBindings
	builders builders

	mu sync.Mutex
	// controlEngines lists the engines of open control connections by client, the newest
	// last; guarded by mu.
	controlEngines map[string][]*engine.Engine
}

// New returns the builds of a cluster.
func New(c *state.Cluster, networks *networks.Networks) *Builds {
	return &Builds{cluster: c, networks: networks, controlEngines: map[string][]*engine.Engine{}}
}
