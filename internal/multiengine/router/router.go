// Package router lists the routers that present many engines as one.
package router

import (
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/router/build"
	"github.com/skep/skep/internal/multiengine/router/container"
	"github.com/skep/skep/internal/multiengine/router/exec"
	"github.com/skep/skep/internal/multiengine/router/image"
	"github.com/skep/skep/internal/multiengine/router/network"
	"github.com/skep/skep/internal/multiengine/router/system"
	"github.com/skep/skep/internal/multiengine/router/volume"
)

// All returns the routers that `skep manage` and the managers of a swarm have in common.
func All(c *multiengine.Cluster) []dockerapi.Router {
	return []dockerapi.Router{
		system.New(c),
		container.New(c),
		exec.New(c),
		image.New(c),
		build.New(c),
		network.New(c.Networks),
		volume.New(c.Volumes),
	}
}
