// Package noswarm handles the Docker API's routes for swarm mode and plugins on a manager
// that supports neither. It responds like an engine that is not in a swarm, or explains
// why an operation is not supported across engines.
package noswarm

import (
	"net/http"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/dockerapi"
)

// Router has the routes of a manager without a swarm.
type Router struct{}

// New returns the router.
func New() Router { return Router{} }

// noSwarm is an error message of engines that are not in a swarm. Clients look for these
// texts.
type noSwarm string

const (
	noManager noSwarm = `This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect this node to swarm and try again.`
	notJoined noSwarm = "This node is not part of a swarm"
)

func (e noSwarm) Error() string { return string(e) }
func (noSwarm) Unwrap() error   { return errdefs.ErrUnavailable }

const pluginsElsewhere = "plugins belong to one engine each: use docker plugin with that engine's own address"

// noPlugin is the error for every plugin name. docker inspect requests a plugin when no
// other object has the name, and continues only if the plugin does not exist.
type noPlugin struct{ name string }

func (e noPlugin) Error() string {
	return "plugin \"" + e.name + "\" not found: " + pluginsElsewhere
}
func (noPlugin) Unwrap() error { return errdefs.ErrNotFound }

// Routes implements dockerapi.Router.
func (Router) Routes() []dockerapi.Route {
	var routes []dockerapi.Route
	add := func(h dockerapi.Handler, methods []string, paths ...string) {
		for _, p := range paths {
			for _, m := range methods {
				routes = append(routes, dockerapi.Route{Method: m, Path: p, Handler: h})
			}
		}
	}
	refuse := func(why noSwarm) dockerapi.Handler {
		return func(http.ResponseWriter, *http.Request, map[string]string) error { return why }
	}
	post := []string{http.MethodPost}
	add(dockerapi.Unsupported("skep manage serves its engines without a swarm: use docker swarm with an engine's own address"), post, "/swarm/init", "/swarm/join")
	add(refuse(notJoined), post, "/swarm/leave")
	all := []string{http.MethodGet, http.MethodPost, http.MethodPut, http.MethodDelete}
	for _, p := range []string{"swarm", "services", "tasks", "nodes", "secrets", "configs"} {
		add(refuse(noManager), all, "/"+p, "/"+p+"/{rest:.*}")
	}
	add(dockerapi.Unsupported(noVolumeRecords), []string{http.MethodGet, http.MethodPost},
		"/skep/volumes", "/skep/volumes/{rest:.*}")
	add(func(_ http.ResponseWriter, _ *http.Request, vars map[string]string) error {
		return noPlugin{vars["name"]}
	}, []string{http.MethodGet}, "/plugins/{name:.*}/json")
	add(dockerapi.Unsupported(pluginsElsewhere), all, "/plugins", "/plugins/{rest:.*}")
	return routes
}

const noVolumeRecords = "skep manage does not keep track of volumes or move them: that needs a swarm of skep daemon; " +
	"docker volume ls lists the volumes of all engines"
