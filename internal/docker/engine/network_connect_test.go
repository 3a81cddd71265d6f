package engine_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestEvents_showANetworkConnectThatTheEngineListsLate(t *testing.T) {
	web := enginetest.Container{ID: "web", Running: true, Networks: map[string]any{"bridge": struct{}{}}}
	withWeb := func(f *fake, _ *engine.Config) { f.AddContainer(web) }
	inVirtualTime(t, withWeb, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		web.Networks = map[string]any{"bridge": struct{}{}, "office": struct{}{}}
		f.Handle("GET", "/containers/web/json", func(w http.ResponseWriter, r *http.Request) {
			f.AddContainer(web) // the connect ends while the inspect waits
			f.Answer(w, r)
		})
		f.Emit("network", "connect", "net2", map[string]string{"container": "web"})
		advance(100 * time.Millisecond)
		if c := e.Container("web"); !c.OnNetwork("office") {
			t.Errorf("the container has the networks %v, want also office", c.Networks)
		}
	})
}
