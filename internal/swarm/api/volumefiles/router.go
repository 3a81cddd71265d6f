// Package volumefiles has the routes with which skep deploy looks for paths on the nodes, and sends the files of a
// project to a volume. The manager that gets a request talks to the nodes itself. Its caller checks access.
package volumefiles

import (
	"context"
	"net/http"
	"time"

	"github.com/containerd/errdefs"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/agent/volumecopy"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// askTimeout limits the wait for the leader, and for the answers of all nodes.
const askTimeout = 30 * time.Second

// Router implements dockerapi.Router.
type Router struct {
	Node    Node
	Engines Engines
}

// Node is this node. Unless it is a manager, its methods return an error or nil.
type Node interface {
	CatchUp(context.Context) error
	Store() *store.Store
	Volumes(context.Context) (skepv1.VolumesClient, error)
}

// Engines are the engines of all nodes. Ready waits a limited time until they are known.
type Engines interface {
	Ready(context.Context)
	Volumes() localvolume.Engines
	SendFiles(ctx context.Context, nodeID string, files volumecopy.Files) (kept []string, err error)
}

// Routes implements dockerapi.Router.
func (s Router) Routes() []dockerapi.Route {
	return []dockerapi.Route{
		{Method: http.MethodPost, Path: volumestatus.FindPath, Handler: s.findPaths},
		{Method: http.MethodPut, Path: volumestatus.Path + "/{name}" + volumestatus.FilesSuffix, Handler: s.putFiles},
	}
}

// view returns a state that the leader has just confirmed.
func (s Router) view(ctx context.Context) (*store.View, error) {
	state := s.Node.Store()
	if state == nil {
		return nil, errdefs.ErrUnavailable.WithMessage("this node is not a swarm manager; send the request to one")
	}
	if err := s.Node.CatchUp(ctx); err != nil {
		return nil, errdefs.ErrUnavailable.WithMessage("the swarm's leader does not answer: " + err.Error())
	}
	s.Engines.Ready(ctx)
	return state.View(), nil
}
