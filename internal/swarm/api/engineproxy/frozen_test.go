package engineproxy_test

import (
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// openFreezable returns a proxy with an engine that never responds once the flag is set.
func openFreezable(t *testing.T) (*testProxy, *atomic.Bool) {
	var frozen atomic.Bool
	return open(t, func(w http.ResponseWriter, r *http.Request) {
		if frozen.Load() {
			<-r.Context().Done()
			return
		}
		engine(w, r)
	}), &frozen
}

func TestManager_answersWhileItsEngineIsFrozen(t *testing.T) {
	t.Parallel()
	s, frozen := openFreezable(t)
	s.call("HEAD", "/_ping", "")
	s.initSwarm()
	frozen.Store(true)
	resp := s.do("GET", "/_ping", nil)
	defer resp.Body.Close()
	if h := resp.Header; resp.StatusCode != 200 || h.Get("Swarm") != "active/manager" || h.Get("Builder-Version") != "2" {
		t.Errorf("ping: got %s, %v", resp.Status, h)
	}
	var requests sync.WaitGroup
	for path, want := range map[string]int{"/info": 200, "/version": 200, "/distribution/app/json": 503} {
		requests.Go(func() {
			if status, got := s.call("GET", path, ""); status != want || !strings.Contains(got, "does not respond") {
				t.Errorf("%s: got %d %s", path, status, got)
			}
		})
	}
	requests.Wait()
}

func TestPing_failsOutsideASwarmWhileTheEngineIsFrozen(t *testing.T) {
	t.Parallel()
	s, frozen := openFreezable(t)
	frozen.Store(true)
	if status, got := s.call("GET", "/_ping", ""); status != 503 || !strings.Contains(got, "does not respond") {
		t.Errorf("got %d %s", status, got)
	}
}

func TestInfo_waitsForASlowEngineThatAnswersPings(t *testing.T) {
	t.Parallel()
	pinged := make(chan struct{}, 1)
	s := open(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/info" {
			<-pinged
			<-pinged
		} else {
			select {
			case pinged <- struct{}{}:
			default:
			}
		}
		engine(w, r)
	})
	if status, got := s.call("GET", "/info", ""); status != 200 || !strings.Contains(got, `"ID":"E"`) {
		t.Errorf("got %d %s", status, got)
	}
}
