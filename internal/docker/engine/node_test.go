package engine_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/skep/skep/internal/docker/engine"
)

// The identity of a node comes from the swarm, not from the node, which may be compromised.
func TestNode_hasTheIdentityOfItsSwarm(t *testing.T) {
	inVirtualTime(t, func(_ *fake, cfg *engine.Config) {
		cfg.Address, cfg.IP = "node://n7", func() string { return "10.0.0.7" }
		cfg.Node = func() (id, name string) { return "n7", "seven" }
	}, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		if id := e.Identity(); id.ID != "n7" || id.IP != "10.0.0.7" || id.Name != "seven" {
			t.Errorf("got the identity %+v, want the ID n7, the name seven and the IP address 10.0.0.7 of the swarm", id)
		}
		f.Handle("GET", "/endless", func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.Copy(w, io.LimitReader(zeros{}, 33<<20))
		})
		err := e.Call(t.Context(), engine.Request{Method: http.MethodGet, Path: "/endless"}, nil, nil)
		if err == nil || !strings.Contains(err.Error(), "answer is larger than 32 MiB") {
			t.Errorf("a response larger than the limit: got error %v", err)
		}
	})
}

func TestNode_neitherRedirectsClientsNorGetsTheirCredentials(t *testing.T) {
	inVirtualTime(t, func(_ *fake, cfg *engine.Config) {
		cfg.Node = func() (id, name string) { return "n7", "seven" }
	}, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		f.Handle("POST", "/attach", func(w http.ResponseWriter, r *http.Request) {
			if got := r.Header.Get("Authorization") + r.Header.Get("Cookie"); got != "" {
				t.Errorf("the node received %q", got)
			}
			http.Redirect(w, r, "/containers/db/kill", http.StatusTemporaryRedirect)
		})
		r := engine.Request{Method: http.MethodPost, Path: "/attach", Header: http.Header{"Authorization": {"a"}, "Cookie": {"c"}}}
		plain, err := e.Do(t.Context(), r)
		if err != nil {
			t.Fatal(err)
		}
		defer plain.Body.Close()
		hijacked, err := e.Hijack(t.Context(), r)
		if err != nil {
			t.Fatal(err)
		}
		defer hijacked.Conn.Close()
		if got := plain.Header.Get("Location") + hijacked.Response.Header.Get("Location"); got != "" {
			t.Errorf("clients are sent to %s", got)
		}
	})
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { return len(p), nil }
