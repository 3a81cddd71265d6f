package engineproxy

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
	"github.com/skep/skep/internal/swarm/node"
)

// inactiveNode is a node in no swarm.
type inactiveNode struct{ swarmapi.Node }

func (inactiveNode) Local() node.Local { return node.Local{State: node.Inactive} }

func TestProxy_reportsHangingEngine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, err := New(Config{Engine: "unix:///engine.sock", Node: inactiveNode{},
			Options: dockerapi.Options{Server: "skep"}})
		if err != nil {
			t.Fatal(err)
		}
		f.engine.connect = func(context.Context, string, string) (net.Conn, error) {
			ours, theirs := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, theirs) }() // the engine never responds
			return ours, nil
		}
		w := httptest.NewRecorder()
		f.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/info", nil))
		if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "engine.sock does not respond") {
			t.Errorf("got %d %s", w.Code, w.Body)
		}
	})
}
