package containers_test

import (
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestFollowStats_sharesSamplesBetweenClients(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{})
	e.AddContainer(enginetest.Container{Name: "web", Running: true})
	var mu sync.Mutex
	asked := 0
	e.Handle("GET", "/containers/{name}/stats", func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		asked++
		_, _ = w.Write([]byte(`{"read":"` + strings.Repeat("i", asked) + `","precpu_stats":{},"cpu_stats":{"n":` + strings.Repeat("1", asked) + `}}`))
	})
	c := enginetest.Cluster(t, multiengine.Config{}, e)
	found, err := c.Container("web")
	if err != nil {
		t.Fatal(err)
	}
	var following sync.WaitGroup
	samples := make([][]string, 20)
	began := time.Now()
	for i := range samples {
		following.Go(func() {
			err := c.Containers.FollowStats(t.Context(), found, c.APIVersion(), func(sample []byte) error {
				samples[i] = append(samples[i], string(sample))
				if len(samples[i]) == 2 {
					return http.ErrAbortHandler
				}
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	following.Wait()
	mu.Lock()
	defer mu.Unlock()
	if most := int(time.Since(began)/time.Second) + 2; asked > most {
		t.Errorf("20 followers had the engine asked %d times, not %d", asked, most)
	}
	if second := samples[0][1]; !slices.ContainsFunc(samples[0][:1], func(first string) bool { return strings.Contains(first, `"cpu_stats":{"n":1}`) }) || !strings.Contains(second, `"precpu_stats":{"n":1`) {
		t.Errorf("a sample lacks the CPU times of the previous one: %q", samples[0])
	}
}
