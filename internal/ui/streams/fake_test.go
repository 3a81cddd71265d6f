package streams

import (
	"encoding/json"
	"html/template"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/ui/model"
)

type fixedFeed struct{ view *model.View }

func (f fixedFeed) View() *model.View        { return f.view }
func (f fixedFeed) Changed() <-chan struct{} { return nil }

// newServer serves the handler under test with a Docker API that has these routes, without a version.
func newServer(t *testing.T, view *model.View, docker map[string]http.HandlerFunc) *httptest.Server {
	t.Helper()
	return newServerWithFeed(t, fixedFeed{view}, docker)
}

func newServerWithFeed(t *testing.T, feed model.Feed, docker map[string]http.HandlerFunc) *httptest.Server {
	t.Helper()
	mux := http.NewServeMux()
	for pattern, h := range docker {
		mux.HandleFunc(pattern, h)
	}
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Api-Version", "1.44") })
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, `{"message":"no such object: `+r.URL.Path+`"}`)
	})
	version := regexp.MustCompile(`^/v1\.\d+`)
	engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.URL.Path = version.ReplaceAllString(r.URL.Path, "")
		mux.ServeHTTP(w, r)
	}))
	t.Cleanup(engine.Close)
	api, err := client.New(client.WithHost("tcp://" + engine.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = api.Close() })
	layout := func(w http.ResponseWriter, _ *http.Request, _ string, content template.HTML) {
		_, _ = io.WriteString(w, string(content))
	}
	server := httptest.NewServer(New(feed, api, "", layout))
	t.Cleanup(server.Close)
	return server
}

// object answers with JSON.
func object(o any) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(o)
	}
}

// get returns the body of a page.
func get(t *testing.T, server *httptest.Server, path string) string {
	t.Helper()
	answer, err := http.Get(server.URL + path)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
