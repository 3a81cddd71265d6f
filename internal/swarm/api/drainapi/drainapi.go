// Package drainapi has the routes of skep drain.
package drainapi

import (
	"context"
	"net/http"
	"time"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/manager/drain"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// statusTimeout limits the wait for the leader, and for the sizes of a node's volumes.
const statusTimeout = 5 * time.Minute

// Router implements dockerapi.Router.
type Router struct {
	Node     Node
	Engines  localvolume.Engines
	Settings localvolume.Settings
}

// Node is this node. All methods but ShutDown need a manager.
type Node interface {
	ShutDown(context.Context) error
	Control(context.Context) (swarmv1.ControlClient, error)
	CatchUp(context.Context) error
	Store() *store.Store
}

// Routes implements dockerapi.Router.
func (s Router) Routes() []dockerapi.Route {
	return []dockerapi.Route{
		{Method: http.MethodPost, Path: drain.Path, Handler: s.shutDown},
		{Method: http.MethodGet, Path: drain.Path + "/{id}", Handler: s.status},
	}
}

func (s Router) shutDown(_ http.ResponseWriter, r *http.Request, _ map[string]string) error {
	return s.Node.ShutDown(r.Context())
}

func (s Router) status(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	ctx, cancel := context.WithTimeout(r.Context(), statusTimeout)
	defer cancel()
	control, err := s.Node.Control(ctx)
	if err != nil {
		return err
	}
	// Only the leader knows which managers are reachable.
	nodes, err := control.ListNodes(ctx, &swarmv1.ListNodesRequest{})
	state := s.Node.Store()
	if err != nil || state == nil || s.Node.CatchUp(ctx) != nil {
		return errdefs.ErrUnavailable.WithMessage("the swarm's leader does not answer")
	}
	view := state.View()
	n := view.Nodes.Get(vars["id"])
	if n == nil {
		return errdefs.ErrNotFound.WithMessage("no node has the ID " + vars["id"])
	}
	status := drain.Progress(view, n, time.Now())
	status.Risks = append(status.Risks, drain.Quorum(nodes.GetNodes(), n.GetId())...)
	if r.URL.Query().Get("losses") == "true" {
		status.Risks = append(status.Risks, drain.OldLeader(nodes.GetNodes())...)
		status.Risks = append(status.Risks, drain.Losses(ctx, view, s.Engines, n.GetId())...)
	}
	if r.URL.Query().Get("volumes") == "true" {
		status.Immovable = drain.Immovable(ctx, view, s.Settings, s.Engines, n.GetId())
	}
	return dockerapi.WriteJSON(w, http.StatusOK, status)
}
