package docker_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/container"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestWait_noticesAnEndWithoutAnEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := newFake(t, "app@"+digest)
		e := run(t, engine)
		job := task("t1", &swarmv1.ContainerSpec{Image: "app@" + digest})
		if err := e.Prepare(t.Context(), job, nil); err != nil {
			t.Fatal(err)
		}
		engine.SetState("web.3.t1", container.State{Status: container.StateRunning, Running: true})
		ended := make(chan error, 1)
		go func() { ended <- e.Wait(t.Context(), job) }()
		time.Sleep(24 * time.Hour)
		if looks := len(engine.Requests("GET /containers/web.3.t1/json")); looks > 2 {
			t.Errorf("the container was inspected %d times in a day, want at most 2", looks)
		}
		engine.SetState("web.3.t1", container.State{Status: container.StateExited, ExitCode: 4})
		began := time.Now()
		if err := <-ended; err == nil || err.Error() != "task: non-zero exit (4)" {
			t.Errorf("Wait = %v", err)
		}
		if took := time.Since(began); took > time.Minute {
			t.Errorf("the end of the container was noticed after %s, want at most 1m", took)
		}
	})
}

// A container of an image that docker commit has made from a task has the task's labels.
func TestWait_noticesAnEndWhileACopyOfTheContainerRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := newFake(t, "app@"+digest)
		e, job := run(t, engine), task("t1", &swarmv1.ContainerSpec{Image: "app@" + digest})
		if err := e.Prepare(t.Context(), job, nil); err != nil {
			t.Fatal(err)
		}
		engine.SetState("web.3.t1", container.State{Status: container.StateRunning, Running: true})
		engine.AddContainer(enginetest.Container{Name: "copy", Labels: taskLabels("t1"), Running: true})
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		ended := make(chan error, 1)
		go func() { ended <- e.Wait(ctx, job) }()
		time.Sleep(10 * time.Minute)
		engine.SetState("web.3.t1", container.State{Status: container.StateExited, ExitCode: 4})
		if err := <-ended; err == nil || err.Error() != "task: non-zero exit (4)" {
			t.Errorf("Wait = %v", err)
		}
	})
}

func TestWait_stopsAReadingTaskThatAnOlderReleaseGaveTheFullSocket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := newFake(t, "app@"+digest)
		e := run(t, engine)
		spec := &swarmv1.ContainerSpec{Image: "app@" + digest, Mounts: []*swarmv1.Mount{
			{Type: swarmv1.Mount_BIND, Source: "/var/run/docker.sock", Target: "/docker.sock"},
		}}
		proxy := task("t1", spec)
		if err := e.Prepare(t.Context(), proxy, nil); err != nil {
			t.Fatal(err)
		}
		spec.Labels = map[string]string{"skep.socket": "read"}
		if _, err := e.Start(t.Context(), proxy); err == nil || !strings.Contains(err.Error(), "more than read") {
			t.Errorf("Start = %v", err)
		}
		engine.SetState("web.3.t1", container.State{Status: container.StateRunning, Running: true})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := e.Wait(ctx, proxy); err == nil || !strings.Contains(err.Error(), "more than read") {
			t.Errorf("Wait = %v", err)
		}
		if posts := strings.Join(engine.Requests("POST"), " "); !strings.Contains(posts, "/stop") {
			t.Errorf("the container was not stopped: %s", posts)
		}
	})
}

// An engine without containerd responds, but cannot stop containers.
func TestWait_retriesSlowlyIfTheEngineCannotStopAnUnhealthyTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := newFake(t, "app@"+digest)
		engine.HangUp("POST", "/containers/{id}/stop")
		e := run(t, engine)
		sick := task("t1", &swarmv1.ContainerSpec{Image: "app@" + digest})
		if err := e.Prepare(t.Context(), sick, nil); err != nil {
			t.Fatal(err)
		}
		engine.SetState("web.3.t1", container.State{Status: container.StateRunning, Running: true, Health: &container.Health{Status: container.Unhealthy}})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := e.Wait(ctx, sick); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Wait = %v", err)
		}
		if stops := strings.Count(strings.Join(engine.Requests("POST"), " "), "/stop"); stops < 2 || stops > 20 {
			t.Errorf("the engine received %d stop requests in a minute, want 2 to 20", stops)
		}
	})
}

func TestStart_doesNotRunAgainWhatAUserHasRunSincePrepare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := &fake{Engine: enginetest.Start(t, enginetest.Config{})} // it sends events
		engine.AddImage(enginetest.Image{Digests: []string{"app@" + digest}})
		e, job := run(t, engine), task("t1", &swarmv1.ContainerSpec{Image: "app@" + digest})
		synctest.Wait()
		if err := e.Prepare(t.Context(), job, nil); err != nil {
			t.Fatal(err)
		}
		for _, action := range []string{"start", "stop"} {
			request := httptest.NewRequest(http.MethodPost, "/containers/web.3.t1/"+action, nil)
			engine.Answer(httptest.NewRecorder(), request)
		}
		synctest.Wait()
		if _, err := e.Start(t.Context(), job); err != nil {
			t.Fatal(err)
		}
		if starts := engine.Requests("POST /containers"); len(starts) != 1 {
			t.Errorf("got the requests %v, want only the creation", starts)
		}
	})
}
