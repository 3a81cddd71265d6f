package reschedule_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestCreate_removesAContainerWhoseResponseWasLost(t *testing.T) {
	cfg := clustertest.Rescheduling()
	engines := enginetest.StartMany(t, 1)
	clustertest.AddBusybox(engines...)
	e := engines[0]
	// The engine creates the container, but the connection breaks before the response.
	var once atomic.Bool
	e.Handle("POST", "/containers/create", func(w http.ResponseWriter, r *http.Request) {
		if once.CompareAndSwap(false, true) {
			var body struct{ Labels map[string]string }
			_ = json.NewDecoder(r.Body).Decode(&body)
			e.AddContainer(enginetest.Container{Name: r.URL.Query().Get("name"), Image: "busybox", Labels: body.Labels})
			panic(http.ErrAbortHandler)
		}
		http.Error(w, `{"message":"not twice"}`, http.StatusInternalServerError)
	})
	c := enginetest.Cluster(t, cfg, e)
	if _, err := clustertest.Create(t.Context(), c, "lost", `{"Image":"busybox"}`); err == nil {
		t.Fatal("no error")
	}
	enginetest.Eventually(t, "the orphaned container is removed", func() bool { return len(e.Containers()) == 0 })
	enginetest.Eventually(t, "it is not shown", func() bool { return len(clustertest.ShownNames(t, c)) == 0 })
}

func TestCreate_retryAfterUnknownOutcomeLeavesOneContainer(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	var lost atomic.Pointer[enginetest.Engine]
	for _, e := range engines {
		e.Handle("POST", "/containers/create", func(w http.ResponseWriter, r *http.Request) {
			var body struct{ Labels map[string]string }
			_ = json.NewDecoder(r.Body).Decode(&body)
			id := e.AddContainer(enginetest.Container{Name: r.URL.Query().Get("name"), Image: "busybox", Labels: body.Labels})
			if lost.CompareAndSwap(nil, e) {
				e.Down()
				panic(http.ErrAbortHandler)
			}
			w.WriteHeader(http.StatusCreated)
			fmt.Fprintf(w, `{"Id":%q}`, id)
		})
	}
	cfg := clustertest.Rescheduling()
	cfg.CreateRetry = 20
	c := enginetest.Cluster(t, cfg, engines...)
	id, err := clustertest.Create(t.Context(), c, "one", `{"Image":"busybox"}`)
	for err != nil { // until the engine is known not to answer
		id, err = clustertest.Create(t.Context(), c, "one", `{"Image":"busybox"}`)
	}
	lost.Load().Up()
	enginetest.Eventually(t, "the first one is gone", func() bool { return len(lost.Load().Containers()) == 0 })
	enginetest.Eventually(t, "its name means the one that was acknowledged", func() bool {
		on, err := c.Container("one")
		return err == nil && on.ID == id
	})
}
