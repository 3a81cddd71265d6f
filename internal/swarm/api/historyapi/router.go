// Package historyapi has the routes of the history of a stack's deploys, and of the queue in which deploys wait. Package
// history has the types and the rules. The tests are in package userapi, because each route depends on the user's role.
package historyapi

import (
	"context"
	"net/http"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/api/managercall"
	"github.com/skep/skep/internal/swarm/api/serviceimage"
	"github.com/skep/skep/internal/swarm/model/history"
)

// Router implements dockerapi.Router.
type Router struct {
	// Node returns clients that are limited to the user in the context.
	Node managercall.Node
	// Images finds out whether the swarm still has an image. It may be nil.
	Images *serviceimage.Resolver
}

// Routes implements dockerapi.Router.
func (s Router) Routes() []dockerapi.Route {
	const deploys = history.StacksPath + "/{stack}/deploys"
	const queue = history.StacksPath + "/{stack}/queue"
	return []dockerapi.Route{
		{Method: http.MethodGet, Path: deploys, Handler: s.withHistory((*stackHistory).list)},
		{Method: http.MethodPost, Path: deploys, Handler: s.withHistory((*stackHistory).begin)},
		{Method: http.MethodGet, Path: deploys + "/{id}", Handler: s.withHistory((*stackHistory).release)},
		{Method: http.MethodPost, Path: deploys + "/{id}", Handler: s.withHistory((*stackHistory).end)},
		{Method: http.MethodPost, Path: queue, Handler: s.withHistory((*stackHistory).enqueue)},
		{Method: http.MethodPut, Path: queue + "/{id}", Handler: s.withHistory((*stackHistory).keepQueued)},
		{Method: http.MethodDelete, Path: queue + "/{id}", Handler: s.withHistory((*stackHistory).dequeue)},
	}
}

// withHistory returns a handler for requests about the history of the stack in their path.
func (s Router) withHistory(handle func(*stackHistory, http.ResponseWriter, *http.Request) error) dockerapi.Handler {
	return func(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		return managercall.Do(r.Context(), s.Node, func(ctx context.Context, _ swarmv1.ControlClient) error {
			h, err := openHistory(ctx, s.Node, vars["stack"])
			if err != nil {
				return err
			}
			h.ref = vars["id"]
			h.images = s.Images
			return handle(h, w, r)
		})
	}
}
