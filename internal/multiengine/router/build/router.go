// Package build handles the Docker API's routes for builds: /build, and the connections
// that BuildKit clients open beside it. One engine, chosen by the cluster, runs a build;
// all requests of that build are forwarded to it.
package build

import (
	"context"
	"net/http"
	"net/url"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/builds"
)

// Backend is the part of a cluster that these routes use.
type Backend interface {
	PlaceBuild(query url.Values) (*builds.Placement, error)
	PlaceBuildKit(ctx context.Context, query url.Values) (*builds.Placement, error)
	SessionEngine(ctx context.Context, session, client string) (e *engine.Engine, leave func(), err error)
	UploadEngine(ctx context.Context, query url.Values) (e *engine.Engine, leave func(), err error)
	BuildControl(client string) (e *engine.Engine, done func(), err error)
	BeginUntrackedBuild(e *engine.Engine) (done func())
	RefreshUntrackedBuilds(context.Context)
	EngineOfNode(id string) (*engine.Engine, error)
	CancelBuild(ctx context.Context, query url.Values, v apiversion.Version) error
	PruneBuilds(ctx context.Context, query url.Values, v apiversion.Version) ([]byte, error)
	RefreshImages(ctx context.Context, e *engine.Engine)
}

var _ Backend = (*multiengine.Cluster)(nil)

// Router has the build routes.
type Router struct{ cluster Backend }

// New returns a router for a cluster.
func New(c Backend) *Router { return &Router{c} }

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
