package engineproxy_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skep/skep/internal/swarm/node/swarmtest"
)

// Images built by this engine are in the list of all engines as soon as the build's
// response has ended.
func TestBuild_refreshesImagesOfAllEngines(t *testing.T) {
	var known atomic.Int32 // number of builds; one may still be ending while the next starts
	s := open(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, known.Load() > 0) }, fakeAllEngines{func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/build/unheard") || r.URL.Query().Get("node") != swarmtest.NodeID {
			return
		}
		known.Add(1)
		w.WriteHeader(http.StatusOK)
		<-r.Context().Done()
		known.Add(-1)
	}})
	if _, answer := s.call("POST", "/build", ""); answer != "false" {
		t.Errorf("without a swarm: got %s, want false", answer)
	}
	s.initSwarm()
	for _, path := range []string{"/build", "/v1.41/build?version=2", "/session", "/grpc"} {
		if _, answer := s.call("POST", path, ""); answer != "true" {
			t.Errorf("the build on %s was not announced to all engines", path)
		}
	}
	s.stop()
	if known.Load() != 0 {
		t.Error("builds are still announced after they ended")
	}
}
