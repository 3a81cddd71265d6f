// Package volumefiles has the routes with which skep deploy looks for paths on the nodes, and sends the files of a
// project to a volume. It also has exports, imports and failovers. The manager that gets a request talks to the nodes
// itself. Its caller checks access.
package volumefiles

import (
	"context"
	"net/http"
	"time"

	"github.com/containerd/errdefs"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/agent/volumecopy"
	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// askTimeout limits the wait for the leader, and for the answers of all nodes.
const askTimeout = 30 * time.Second

// Router implements dockerapi.Router.
type Router struct {
	Node    Node
	Engines Engines
	// Scheduler need not run: it only makes previews.
	Scheduler *scheduler.Scheduler
}

// Node is this node. Unless it is a manager, its methods return an error or nil.
type Node interface {
	CatchUp(context.Context) error
	Control(context.Context) (swarmv1.ControlClient, error)
	CurrentView(context.Context) (*store.View, error)
	Store() *store.Store
	Volumes(context.Context) (skepv1.VolumesClient, error)
}

// Engines are the engines of all nodes. Ready waits a limited time until they are known.
type Engines interface {
	Ready(context.Context)
	Volumes() localvolume.Engines
	// OnNode makes a request that ends if the node stops answering.
	OnNode(ctx context.Context, nodeID string, request func(context.Context, volumecopy.Node) error) error
}

// Routes implements dockerapi.Router.
func (s Router) Routes() []dockerapi.Route {
	return []dockerapi.Route{
		{Method: http.MethodPost, Path: volumestatus.FindPath, Handler: s.findPaths},
		{Method: http.MethodPost, Path: history.StacksPath + "/{stack}" + volumestatus.HomesSuffix, Handler: s.planHomes},
		{Method: http.MethodPut, Path: volumestatus.Path + "/{name}" + volumestatus.FilesSuffix, Handler: s.putFiles},
		{Method: http.MethodPost, Path: volumestatus.Path + "/{name:.*}" + volumestatus.ExportSuffix, Handler: s.export},
		{Method: http.MethodPut, Path: volumestatus.Path + "/{name:.*}" + volumestatus.ImportSuffix, Handler: s.importTar},
		{Method: http.MethodPost, Path: volumestatus.Path + "/{name:.*}" + volumestatus.FailoverSuffix, Handler: s.failOver},
		{Method: http.MethodPost, Path: volumestatus.Path + "/{name:.*}" + volumestatus.UseOlderSuffix, Handler: s.useOlder},
		{Method: http.MethodGet, Path: volumestatus.StackVolumesPath("{name}"), Handler: s.listStack},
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
