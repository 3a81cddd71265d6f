package engine_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/skep/skep/internal/docker/engine"
)

// An engine may respond to pings, but never to a certain request. That request
// is cancelled and retried later, and doesn't delay the refresh of containers.
func TestRefresher_cancelsHangingRequests(t *testing.T) {
	for _, path := range []string{"/images/json", "/networks", "/volumes", "/info"} {
		t.Run(path, func(t *testing.T) {
			inVirtualTime(t, func(f *fake, cfg *engine.Config) {
				cfg.RefreshMin, cfg.RefreshMax = 30*time.Second, time.Minute
			}, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
				f.Handle("GET", path, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
				f.ForgetRequests()
				for i := range 10 {
					advance(30 * time.Second)
					id := fmt.Sprint("c", i)
					f.put(fakeContainer{ID: id})
					f.emit("create", id)
					advance(100 * time.Millisecond)
					if e.Container(id) == nil {
						t.Fatalf("round %d: container %s is missing 100 ms after its create event", i, id)
					}
					advance(2 * time.Minute)
				}
				prefix := "GET /v1.44" + path
				if path == "/info" {
					prefix = "GET " + path
				}
				if n := f.asked(prefix); n < 3 || n > 60 {
					t.Errorf("the engine received %d requests in 25 minutes, want 3 to 60", n)
				}
				f.Handle("GET", path, nil)
				advance(10 * time.Minute)
				if s := e.Status(); s.State != engine.Healthy || s.Err != nil {
					t.Errorf("after the recovery the engine is %s with the error %v, want Healthy", s.State, s.Err)
				}
			})
		})
	}
}
