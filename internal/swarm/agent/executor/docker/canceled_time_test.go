package docker_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor/docker"
)

// workSlowly makes the engine take its time for a request. Like a real engine, it does the work also if the client has left.
func workSlowly(t *testing.T, engine *fake, path string, took time.Duration) {
	t.Helper()
	engine.Handle(http.MethodPost, path, func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		time.Sleep(took)
		engine.Answer(w, httptest.NewRequestWithContext(t.Context(), r.Method, r.URL.String(), bytes.NewReader(body)))
	})
}

// launchUntil prepares and starts a task, and is canceled after the given time.
func launchUntil(t *testing.T, e *docker.Executor, job *swarmv1.Task, limit time.Duration) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	if err := e.Prepare(ctx, job, nil); err != nil {
		return err
	}
	_, err := e.Start(ctx, job)
	return err
}

// inspect returns the engine's answer about the container of the task t1.
func inspect(t *testing.T, engine *fake) *httptest.ResponseRecorder {
	t.Helper()
	answer := httptest.NewRecorder()
	engine.Answer(answer, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/containers/web.3.t1/json", nil))
	return answer
}

func TestRemove_removesATaskThatWasCanceledWhileTheEngineCreatedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := newFake(t, "app@"+digest)
		workSlowly(t, engine, "/containers/create", 5*time.Second)
		e := run(t, engine)
		job := task("t1", &swarmv1.ContainerSpec{Image: "app@" + digest})
		if err := launchUntil(t, e, job, time.Second); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the canceled task has the error %v", err)
		}
		if err := e.Remove(t.Context(), job); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if answer := inspect(t, engine); answer.Code != http.StatusNotFound {
			t.Errorf("the removed task has a container: %s", answer.Body)
		}
	})
}

func TestStop_stopsATaskThatWasCanceledWhileTheEngineStartedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := newFake(t, "app@"+digest)
		workSlowly(t, engine, "/containers/{id}/start", 5*time.Second)
		e := run(t, engine)
		job := task("t1", &swarmv1.ContainerSpec{Image: "app@" + digest})
		_ = launchUntil(t, e, job, time.Second) // the agent stops the task after any result
		if err := e.Stop(t.Context(), job); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if answer := inspect(t, engine); !strings.Contains(answer.Body.String(), `"Status":"exited"`) {
			t.Errorf("the container of the stopped task has not exited: %s", answer.Body)
		}
	})
}

func TestPrepare_endsSoonAfterItIsCanceledIfTheEngineHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := newFake(t, "app@"+digest)
		engine.Delay(http.MethodPost, "/containers/create", time.Hour)
		e := run(t, engine)
		began := time.Now()
		err := launchUntil(t, e, task("t1", &swarmv1.ContainerSpec{Image: "app@" + digest}), 10*time.Minute)
		if took := time.Since(began); err == nil || took != 10*time.Minute+30*time.Second {
			t.Errorf("the error is %v after %s, want one 30s after the cancellation", err, took)
		}
	})
}
