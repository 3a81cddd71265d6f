package create_test

import (
	"fmt"
	"net/http"
	"sync"
	"testing"

	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

// A create that failed on one engine may succeed on another, so it is retried there. The
// same engine is used again only if no other one is suitable.
func TestCreate_isRetriedOnAnotherEngine(t *testing.T) {
	for _, tc := range []struct {
		name    string
		env     string
		retries int
		want    []int // requests to n1, n2, n3
		created bool
	}{
		{"the next one", "", 1, []int{1, 1, 0}, true},
		{"the first one only", "constraint:node==n1", 2, []int{3, 0, 0}, false},
		{"no retry", "", 0, []int{1, 0, 0}, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			engines := enginetest.StartMany(t, 3)
			clustertest.AddBusybox(engines...)
			engines[0].Fail("POST", "/containers/create", http.StatusInternalServerError, "no space left on device")
			cfg := clustertest.Strategy(t, "spread")
			cfg.CreateRetry = tc.retries
			c := enginetest.Cluster(t, cfg, engines...)
			_, err := clustertest.Create(t.Context(), c, "web", `{"Image":"busybox","Env":["`+tc.env+`"]}`)
			if (err == nil) != tc.created {
				t.Errorf("error %v", err)
			}
			asked := make([]int, len(engines))
			for i, e := range engines {
				asked[i] = len(e.Requests("POST /containers/create"))
			}
			if fmt.Sprint(asked) != fmt.Sprint(tc.want) {
				t.Errorf("asked %v times", asked)
			}
		})
	}
	t.Run("all of them", func(t *testing.T) {
		engines := enginetest.StartMany(t, 3)
		clustertest.AddBusybox(engines...)
		for _, e := range engines {
			e.Fail("POST", "/containers/create", http.StatusInternalServerError, "no space left on device")
		}
		cfg := clustertest.Strategy(t, "spread")
		cfg.CreateRetry = 3
		c := enginetest.Cluster(t, cfg, engines...)
		if _, err := clustertest.Create(t.Context(), c, "web", `{"Image":"busybox"}`); clustertest.ErrText(err) != "no space left on device" {
			t.Errorf("error %v", err)
		}
		for _, e := range engines {
			if n := len(e.Requests("POST /containers/create")); n == 0 {
				t.Errorf("%s was not asked", e.Name())
			}
		}
	})
	for _, status := range []int{http.StatusBadRequest, http.StatusConflict} {
		t.Run(fmt.Sprint("not after a ", status), func(t *testing.T) {
			engines := enginetest.StartMany(t, 2)
			clustertest.AddBusybox(engines...)
			engines[0].Fail("POST", "/containers/create", status, "it cannot be")
			cfg := clustertest.Strategy(t, "spread")
			cfg.CreateRetry = 3
			c := enginetest.Cluster(t, cfg, engines...)
			if _, err := clustertest.Create(t.Context(), c, "web", `{"Image":"busybox"}`); clustertest.ErrText(err) != "it cannot be" {
				t.Errorf("error %v", err)
			}
			if n := len(engines[0].Requests("POST /containers/create")) + len(engines[1].Requests("POST /containers/create")); n != 1 {
				t.Errorf("asked %d times", n)
			}
		})
	}
}

func TestCreate_isRetriedAsConfigured(t *testing.T) {
	for _, tc := range []struct{ retries, failures, asked int }{{0, 1, 1}, {3, 2, 3}, {3, 9, 4}} {
		t.Run(fmt.Sprintf("%d retries, %d failures", tc.retries, tc.failures), func(t *testing.T) {
			e := enginetest.Start(t, enginetest.Config{})
			clustertest.AddBusybox(e)
			cfg := clustertest.Strategy(t, "spread")
			cfg.CreateRetry = tc.retries
			c := enginetest.Cluster(t, cfg, e)
			var mu sync.Mutex
			asked := 0
			e.Handle("POST", "/containers/create", func(w http.ResponseWriter, _ *http.Request) {
				mu.Lock()
				defer mu.Unlock()
				if asked++; asked <= tc.failures {
					http.Error(w, `{"message":"not now"}`, http.StatusInternalServerError)
					return
				}
				w.WriteHeader(http.StatusCreated)
				fmt.Fprintf(w, `{"Id":%q}`, e.AddContainer(enginetest.Container{Name: "web"}))
			})
			_, err := clustertest.Create(t.Context(), c, "web", `{"Image":"busybox"}`)
			if asked != tc.asked || (err == nil) != (tc.failures <= tc.retries) {
				t.Errorf("asked %d times, %v", asked, err)
			}
		})
	}
}
