package docker_test

import (
	"fmt"
	"net/http"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestStart_limitsConcurrentStartsButDoesNotWaitForThoseThatHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := 2 * runtime.NumCPU()
		engine, hang := newFake(t, "app@"+digest), make(chan struct{})
		engine.Handle("POST", "/containers/{id}/start", func(w http.ResponseWriter, r *http.Request) {
			<-hang
			engine.Answer(w, r)
		})
		e := run(t, engine)
		var tasks []*swarmv1.Task
		for i := range 3 * limit {
			tasks = append(tasks, task(fmt.Sprint("t", i), &swarmv1.ContainerSpec{Image: "app@" + digest}))
			if err := e.Prepare(t.Context(), tasks[i], nil); err != nil {
				t.Fatal(err)
			}
		}
		engine.ForgetRequests()
		var starts sync.WaitGroup
		for _, given := range tasks {
			starts.Go(func() {
				if _, err := e.Start(t.Context(), given); err != nil {
					t.Error(err)
				}
			})
		}
		for _, want := range []int{limit, 2 * limit} {
			synctest.Wait()
			if got := len(engine.Requests("POST /containers")); got != want {
				t.Errorf("the engine has been asked for %d starts, want %d", got, want)
			}
			time.Sleep(6 * time.Second)
		}
		close(hang)
		starts.Wait()
	})
}

func TestPrepare_sharesLookupsOfAnImageAmongConcurrentTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine, hang := newFake(t, "app@"+digest), make(chan struct{})
		engine.Handle("GET", "/images/{name}/json", func(w http.ResponseWriter, r *http.Request) {
			<-hang
			engine.Answer(w, r)
		})
		e := run(t, engine)
		var tasks sync.WaitGroup
		for i := range 20 {
			tasks.Go(func() {
				given := task(fmt.Sprint("t", i), &swarmv1.ContainerSpec{Image: "app@" + digest})
				if err := e.Prepare(t.Context(), given, nil); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		close(hang)
		tasks.Wait()
		images, versions := len(engine.Requests("GET /images/app")), len(engine.Requests("GET /version"))
		if images < 1 || images > 2 || versions != 1 {
			t.Errorf("got %d requests for the image and %d for the version, want 1 or 2, and 1", images, versions)
		}
	})
}
