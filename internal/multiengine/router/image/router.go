// Package image handles the Docker API's routes under /images and /distribution. It reads
// parameters and calls the cluster, which applies an operation to all engines. Requests
// that concern a single engine are forwarded to it.
package image

import (
	"context"
	"net/http"
	"net/url"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/images"
)

// Backend is the part of a cluster that these routes use.
type Backend interface {
	ListImages(context.Context, images.ListOptions) ([]byte, error)
	ImageHolders(name string) (engines []*engine.Engine, ref string, err error)
	HoldersOfAll(names []string) (engines []*engine.Engine, refs []string, err error)
	PushHolders(name, tag string) ([]*engine.Engine, error)
	PullImage(context.Context, images.PullOptions, images.Emit) error
	LoadImages(context.Context, images.LoadOptions, images.Emit) error
	ImportImage(context.Context, images.ImportOptions, images.Emit) error
	CopyImage(ctx context.Context, name string, nodes []string, emit images.Emit) error
	TagImage(ctx context.Context, name string, query url.Values, v apiversion.Version) error
	RemoveImage(ctx context.Context, name string, query url.Values, v apiversion.Version) ([]byte, error)
	PruneImages(ctx context.Context, query url.Values, v apiversion.Version) ([]byte, error)
	AnyEngines() ([]*engine.Engine, error)
	RefreshUntrackedBuilds(context.Context)
}

var _ Backend = (*multiengine.Cluster)(nil)

// Router has the image routes.
type Router struct{ cluster Backend }

// New returns a router for a cluster.
func New(c Backend) *Router { return &Router{c} }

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
		i.cluster.RefreshUntrackedBuilds(r.Context())
		return h(w, r, vars)
	}
}
