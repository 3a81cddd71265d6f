package taskfilter

import (
	"bytes"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/rawjson"
)

// Header asks a node to leave tasks out of a list of containers or a stream of events. Pauses of tasks stay in,
// because the swarm's state does not show them. Engines ignore the header.
const Header = "Skep-Without-Tasks"

// Wrap returns a handler that applies [Header] to the responses of an engine.
func Wrap(engine http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, path, _ := apiversion.CutPath(r.URL.Path)
		if r.Header.Get(Header) == "" || (path != "/events" && path != "/containers/json") {
			engine.ServeHTTP(w, r)
			return
		}
		filtered := &lineWriter{ResponseWriter: w, filter: filterList}
		if path == "/events" {
			filtered.filter = new(Events).filter
		}
		engine.ServeHTTP(filtered, r)
		_, _ = w.Write(filtered.filter(filtered.line)) // fails only if the manager has disconnected
	})
}

// lineWriter filters a response line by line. Engines write each event on one line, and also a whole list.
type lineWriter struct {
	http.ResponseWriter
	filter func(line []byte) []byte
	line   []byte // the last line, until it is complete
}

func (w *lineWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *lineWriter) WriteHeader(status int) {
	w.Header().Del("Content-Length")
	w.ResponseWriter.WriteHeader(status)
}

func (w *lineWriter) Write(p []byte) (int, error) {
	for part := range bytes.Lines(p) {
		w.line = append(w.line, part...)
		if part[len(part)-1] != '\n' {
			break
		}
		if _, err := w.ResponseWriter.Write(w.filter(w.line)); err != nil {
			return 0, err
		}
		w.line = w.line[:0]
	}
	return len(p), nil
}

// filter returns nil for the event of a task. What it cannot decode is left to the manager.
func (e *Events) filter(line []byte) []byte {
	var ev struct {
		Type, Action string
		Actor        struct {
			ID         string
			Attributes rawjson.StringMap
		}
	}
	ofTask := json.Unmarshal(line, &ev) == nil && e.OfTask(ev.Type, ev.Action, ev.Actor.ID, ev.Actor.Attributes)
	if ofTask && ev.Action != "pause" && ev.Action != "unpause" {
		return nil
	}
	return line
}

// filterList returns a list of containers without tasks. What it cannot decode is left to the manager.
func filterList(list []byte) []byte {
	entries, err := rawjson.Split(list)
	if err != nil {
		return list
	}
	return rawjson.Join(slices.DeleteFunc(entries, func(entry json.RawMessage) bool {
		var c struct {
			Names  []string
			Labels rawjson.StringMap
			State  string
		}
		return json.Unmarshal(entry, &c) == nil && IsTask(c.Labels, c.Names...) && c.State != "paused"
	}))
}
