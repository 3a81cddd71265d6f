// Package logapi has the routes that stream the logs of services and tasks in Docker's format, and the merged logs of
// skep logs. A stream continues with the next leader.
package logapi

import (
	"context"
	"net/http"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/model/wire"
)

// Router implements dockerapi.Router.
type Router struct {
	Node Node
}

// Node returns clients of this node's manager, or an error that says why there is none. swarmapi.Node implements it.
type Node interface {
	Control(context.Context) (swarmv1.ControlClient, error)
	Logs(context.Context) (swarmv1.LogsClient, error)
}

// Routes implements dockerapi.Router.
func (s Router) Routes() []dockerapi.Route {
	return []dockerapi.Route{
		{Method: http.MethodGet, Path: "/services/{id}/logs", Handler: s.logs(serviceOutput)},
		{Method: http.MethodGet, Path: "/tasks/{id}/logs", Handler: s.logs(taskOutput)},
		{Method: http.MethodGet, Path: wire.LogsPath, Handler: s.mergedLogs},
	}
}
