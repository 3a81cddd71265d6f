// Package snapshotapi has the routes of skep snapshot. Package snapshots does the work, and package snapshot has the
// paths and the JSON types.
package snapshotapi

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"sync"
	"time"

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
		{Method: http.MethodPost, Path: snapshot.TestPath, Handler: streamed(s.Snapshots.Test)},
		{Method: http.MethodPost, Path: snapshot.ExportPath, Handler: s.export},
	}
}

func (s Router) overview(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	overview, err := s.Snapshots.Overview(r.Context())
	if err != nil {
		return err
	}
	return dockerapi.WriteJSON(w, http.StatusOK, overview)
}

// export answers with an archive. An error before its first byte gets its own status.
func (s Router) export(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	request, err := readRequest[snapshot.ExportRequest](r)
	if err != nil {
		return err
	}
	out := &archiveWriter{to: w}
	err = s.Snapshots.Export(r.Context(), request, func(about snapshot.Summary) io.Writer {
		out.about = about
		return out
	})
	if !out.hasBegun {
		return err
	}
	result := snapshot.Event{Done: true}
	if err != nil {
		result.Error = err.Error()
	}
	text, _ := json.Marshal(result) // it cannot fail
	w.Header().Set(snapshot.ExportTrailer, string(text))
	dockerapi.MarkComplete(r.Context())
	return nil
}

// archiveWriter sends the header of the response with the first bytes.
type archiveWriter struct {
	to       http.ResponseWriter
	about    snapshot.Summary
	hasBegun bool
}

func (w *archiveWriter) Write(p []byte) (int, error) {
	if !w.hasBegun {
		w.hasBegun = true
		about, _ := json.Marshal(w.about) // it cannot fail
		w.to.Header().Set(snapshot.ExportHeader, string(about))
		w.to.Header().Set("Trailer", snapshot.ExportTrailer)
		w.to.Header().Set("Content-Type", "application/x-tar")
	}
	conn := http.NewResponseController(w.to)
	_ = conn.SetWriteDeadline(time.Now().Add(readerPatience)) // without support for that, only the client ends the export
	defer func() { _ = conn.SetWriteDeadline(time.Time{}) }()
	return w.to.Write(p)
}

// readerPatience is how long the client of an export may read nothing. It takes up a process of restic meanwhile.
const readerPatience = 30 * time.Minute

func readRequest[R any](r *http.Request) (request R, _ error) {
	body, err := dockerapi.ReadJSON(r)
	if err != nil {
		return request, err
	}
	if err := json.Unmarshal(body, &request); err != nil {
		return request, dockerapi.Invalid("the body is not the JSON object of this route")
	}
	return request, nil
}

// streamed returns a handler that answers with the events of do. An error before the first event gets its own status.
func streamed[R any](do func(context.Context, R, snapshots.Progress) (snapshot.Event, error)) dockerapi.Handler {
	return func(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
		request, err := readRequest[R](r)
		if err != nil {
			return err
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
