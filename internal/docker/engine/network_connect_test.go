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

func TestEvents_connectingANewContainerCausesNoRequest(t *testing.T) {
	var bridge string
	inVirtualTime(t, func(f *fake, _ *engine.Config) {
		bridge = f.AddNetwork(enginetest.Network{Name: "front", Driver: "bridge"})
	}, func(t *testing.T, f *fake, _ *engine.Engine, _ *recorder) {
		f.put(fakeContainer{ID: "c1"})
		for _, step := range []struct {
			kind, action, id   string
			inspects, networks int
		}{
			{"container", "create", "c1", 1, 0},
			{"network", "connect", bridge, 0, 0},
			{"network", "connect", "an-overlay", 0, 1},
			{"network", "disconnect", bridge, 1, 0}, // the start has failed
			{"container", "start", "c1", 1, 0},
			{"network", "connect", bridge, 1, 0}, // docker network connect
		} {
			f.ForgetRequests()
			f.Emit(step.kind, step.action, step.id, map[string]string{"container": "c1"})
			advance(10 * time.Millisecond)
			inspects, networks := len(f.Requests("GET /containers/c1/json")), len(f.Requests("GET /networks"))
			if inspects != step.inspects || networks != step.networks {
				t.Errorf("after %+v: got %d inspects and %d lists of networks", step, inspects, networks)
			}
		}
	})
}

func TestEvents_ofAnOverlayNetworkCauseListsOnlyUntilTheGatewayIsKnown(t *testing.T) {
	var overlay string
	inVirtualTime(t, func(f *fake, _ *engine.Config) {
		overlay = f.AddNetwork(enginetest.Network{Name: "front", Driver: "skep"})
	}, func(t *testing.T, f *fake, _ *engine.Engine, _ *recorder) {
		lists := func() int {
			f.ForgetRequests()
			f.Emit("network", "connect", overlay, map[string]string{"container": "c1"})
			advance(10 * time.Millisecond)
			return len(f.Requests("GET /networks"))
		}
		before := lists()
		f.AddNetwork(enginetest.Network{Name: "docker_gwbridge", Driver: "bridge"})
		lists()
		if after := lists(); before != 1 || after != 0 {
			t.Errorf("got %d lists without docker_gwbridge and %d with it, want 1 and 0", before, after)
		}
	})
}
