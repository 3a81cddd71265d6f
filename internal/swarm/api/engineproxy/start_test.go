package engineproxy_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/skep/skep/internal/swarm/api/engineproxy"
)

func TestExec_holdsItsContainerThawedUntilItsProcessRuns(t *testing.T) {
	var pid atomic.Int32
	var held atomic.Bool
	released := make(chan int32, 1)
	engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			fmt.Fprintf(w, `{"ContainerID":"db","Pid":%d}`, pid.Load())
		} else if held.Load() {
			pid.Store(7)
			fmt.Fprint(w, <-released)
		}
	}))
	defer engine.Close()
	hold := func(ctx context.Context, id string) (context.Context, func()) {
		held.Store(id == "db")
		return ctx, func() { released <- pid.Load() }
	}
	s := openConfig(t, engineproxy.Config{Engine: "tcp://" + engine.Listener.Addr().String(), HoldThawed: hold})
	if _, got := s.call("POST", "/v1.41/exec/e1/start", "{}"); got != "7" {
		t.Errorf("the hold has ended at the process ID %q", got)
	}
}
