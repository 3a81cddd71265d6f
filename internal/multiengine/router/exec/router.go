// Package exec handles the Docker API's routes under /exec.
package exec

import (
	"net/http"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/multiengine"
)

// Router has the exec routes.
type Router struct{ cluster *multiengine.Cluster }

// New returns a router for a cluster.
func New(c *multiengine.Cluster) *Router { return &Router{c} }

// Routes implements dockerapi.Router.
func (x *Router) Routes() []dockerapi.Route {
	return []dockerapi.Route{
		{Method: http.MethodGet, Path: "/exec/{id}/json", Handler: x.forward("/json")},
		{Method: http.MethodPost, Path: "/exec/{id}/start", Handler: x.start},
		{Method: http.MethodPost, Path: "/exec/{id}/resize", Handler: x.forward("/resize")},
	}
}

func (x *Router) forward(suffix string) dockerapi.Handler {
	return func(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		e, err := x.cluster.Containers.ExecEngine(r.Context(), vars["id"])
		if err != nil {
			return err
		}
		return dockerapi.Forward(w, r, e, "/exec/"+vars["id"]+suffix, dockerapi.ForwardOptions{})
	}
}

// start starts an exec. It upgrades the connection if the client requests that; detached
// execs have no stream.
func (x *Router) start(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	e, err := x.cluster.Containers.ExecEngine(r.Context(), vars["id"])
	if err != nil {
		return err
	}
	pass := dockerapi.Forward
	if r.Header.Get("Connection") != "" {
		pass = dockerapi.Upgrade
	}
	return pass(w, r, e, "/exec/"+vars["id"]+"/start", dockerapi.ForwardOptions{})
}
