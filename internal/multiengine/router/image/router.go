// Package image handles the Docker API's routes under /images and /distribution. It reads
// parameters and calls the cluster, which applies an operation to all engines. Requests
// that concern a single engine are forwarded to it.
package image

import (
	"net/http"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/multiengine"
)

// Router has the image routes.
type Router struct{ cluster *multiengine.Cluster }

// New returns a router for a cluster.
func New(c *multiengine.Cluster) *Router { return &Router{c} }

// Routes implements dockerapi.Router. Fixed paths come before patterns that match names.
func (i *Router) Routes() []dockerapi.Route {
	const name = "/images/{name:.*}"
	routes := []dockerapi.Route{
		{Method: http.MethodGet, Path: "/images/json", Handler: i.list},
		{Method: http.MethodGet, Path: "/images/search", Handler: i.forwardToAny},
		{Method: http.MethodGet, Path: "/images/get", Handler: i.save},
		{Method: http.MethodGet, Path: "/images/viz", Handler: dockerapi.Unsupported("Not supported in clustering mode.")},
		{Method: http.MethodPost, Path: "/images/create", Handler: i.create},
		{Method: http.MethodPost, Path: "/images/load", Handler: i.load},
		{Method: http.MethodPost, Path: "/images/prune", Handler: i.prune},

		{Method: http.MethodGet, Path: name + "/json", Handler: i.inspect("/json")},
		{Method: http.MethodGet, Path: name + "/history", Handler: i.inspect("/history")},
		{Method: http.MethodGet, Path: name + "/attestations", Handler: i.inspect("/attestations")},
		{Method: http.MethodGet, Path: name + "/get", Handler: i.saveOne},
		{Method: http.MethodPost, Path: name + "/push", Handler: i.push},
		{Method: http.MethodPost, Path: name + "/tag", Handler: i.tag},
		// An extension of Docker's API, for skep image copy.
		{Method: http.MethodPost, Path: name + "/copy", Handler: i.copy},
		{Method: http.MethodDelete, Path: name, Handler: i.remove},

		{Method: http.MethodGet, Path: "/distribution/{name:.*}/json", Handler: i.forwardToAny},
	}
	for n := range routes {
		routes[n].Handler = i.withBuildResults(routes[n].Handler)
	}
	return routes
}

// withBuildResults returns a handler that first updates the image list with the results of
// BuildKit clients.
func (i *Router) withBuildResults(h dockerapi.Handler) dockerapi.Handler {
	return func(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		i.cluster.Images.Sync(r.Context())
		i.cluster.Images.Confirm(r.Context(), vars["name"])
		return h(w, r, vars)
	}
}
