// Package build handles the Docker API's routes for builds: /build, and the connections
// that BuildKit clients open beside it. One engine, chosen by the cluster, runs a build;
// all requests of that build are forwarded to it.
package build

import (
	"net/http"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/multiengine"
)

// Router has the build routes.
type Router struct{ cluster *multiengine.Cluster }

// New returns a router for a cluster.
func New(c *multiengine.Cluster) *Router { return &Router{c} }

// Routes implements dockerapi.Router.
func (b *Router) Routes() []dockerapi.Route {
	return []dockerapi.Route{
		{Method: http.MethodPost, Path: "/build", Handler: b.build},
		{Method: http.MethodPost, Path: "/build/cancel", Handler: b.cancel},
		{Method: http.MethodPost, Path: "/build/prune", Handler: b.prune},
		{Method: http.MethodPost, Path: "/session", Handler: b.session},
		{Method: http.MethodPost, Path: "/grpc", Handler: b.control},
		// An extension of Docker's API.
		{Method: http.MethodPost, Path: dockerapi.UntrackedBuildPath, Handler: b.announceUntracked},
	}
}
