// Package snapshotapi has the routes of skep snapshot. Package snapshots does the work, and package snapshot has the
// paths and the JSON types.
package snapshotapi

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/ops/snapshots"
)

// Router implements dockerapi.Router.
type Router struct {
	Snapshots *snapshots.Controller
}

// Routes implements dockerapi.Router.
func (s Router) Routes() []dockerapi.Route {
	return []dockerapi.Route{
		{Method: http.MethodGet, Path: snapshot.Path, Handler: s.overview},
		{Method: http.MethodPost, Path: snapshot.SetupPath, Handler: streamed(s.Snapshots.Setup)},
		{Method: http.MethodPost, Path: snapshot.ListPath, Handler: streamed(s.Snapshots.List)},
		{Method: http.MethodPost, Path: snapshot.CreatePath, Handler: streamed(s.Snapshots.Create)},
		{Method: http.MethodPost, Path: snapshot.RestorePath, Handler: streamed(s.Snapshots.Restore)},
		{Method: http.MethodPost, Path: snapshot.CheckPath, Handler: streamed(s.Snapshots.Check)},
	}
}

func (s Router) overview(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	overview, err := s.Snapshots.Overview(r.Context())
	if err != nil {
		return err
	}
	return dockerapi.WriteJSON(w, http.StatusOK, overview)
}

// streamed returns a handler that answers with the events of do. An error before the first event gets its own status.
func streamed[R any](do func(context.Context, R, snapshots.Progress) (snapshot.Event, error)) dockerapi.Handler {
	return func(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
		body, err := dockerapi.ReadJSON(r)
		if err != nil {
			return err
		}
		var request R
		if err := json.Unmarshal(body, &request); err != nil {
			return dockerapi.Invalid("the body is not the JSON object of this route")
		}
		w.Header().Set("Content-Type", "application/json")
		var mu sync.Mutex // restic's warnings come from another goroutine
		hasBegun := false
		send := func(e snapshot.Event) {
			mu.Lock()
			defer mu.Unlock()
			hasBegun = true
			// A failed write cancels the context of the request.
			_ = json.NewEncoder(w).Encode(e)
			_ = http.NewResponseController(w).Flush()
		}
		result, err := do(r.Context(), request, send)
		if err != nil {
			if !hasBegun {
				return err
			}
			result.Error = err.Error()
		}
		result.Done = true
		send(result)
		dockerapi.MarkComplete(r.Context())
		return nil
	}
}
