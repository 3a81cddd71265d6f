package docker_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/container"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/testing/enginetest"
)

func (f *fake) runsAny() bool {
	for _, c := range f.Containers() {
		if c.Running {
			return true
		}
	}
	return false
}

func TestExecutor_endsAContainerThatRunsAgainAfterItsTask(t *testing.T) {
	running := container.State{Status: container.StateRunning, Running: true}
	for _, restartsSkep := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			engine := newFake(t, "app@"+digest)
			e, given := run(t, engine), task("t1", &swarmv1.ContainerSpec{Image: "app@" + digest})
			if err := e.Configure(t.Context(), &swarmv1.Node{Id: given.GetNodeId()}); err != nil {
				t.Fatal(err)
			}
			if err := e.Prepare(t.Context(), given, nil); err != nil {
				t.Fatal(err)
			}
			var err error
			if restartsSkep {
				engine.SetState("web.3.t1", running)
				given.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_FAILED}
				err = e.Clean(t.Context(), []*swarmv1.Task{given})
			} else {
				engine.SetState("web.3.t1", container.State{Status: container.StateExited})
				err = e.Wait(t.Context(), given)
				engine.SetState("web.3.t1", running) // without an event
				time.Sleep(2 * time.Minute)
			}
			if err != nil || engine.runsAny() {
				t.Errorf("after a restart of skep: %v: the container runs on: %v", restartsSkep, err)
			}
		})
	}
}

func TestWait_failsIfTheShutdownOfTheEngineHasEndedTheContainer(t *testing.T) {
	for finishedAfterStart, wantsError := range map[time.Duration]bool{-time.Minute: true, time.Minute: false} {
		synctest.Test(t, func(t *testing.T) {
			engine := newFake(t, "app@"+digest)
			started, finished := time.Now().Add(-time.Hour), time.Now().Add(-time.Hour+finishedAfterStart)
			engine.AddNetwork(enginetest.Network{Name: "bridge"})
			engine.Say("/networks/bridge", map[string]any{"Created": started})
			e, given := run(t, engine), task("t1", &swarmv1.ContainerSpec{Image: "app@" + digest})
			if err := e.Prepare(t.Context(), given, nil); err != nil {
				t.Fatal(err)
			}
			state := container.State{Status: container.StateExited, FinishedAt: finished.Format(time.RFC3339Nano)}
			engine.Say("/containers/web.3.t1/json", map[string]any{"State": state})

			if err := e.Wait(t.Context(), given); (err != nil) != wantsError {
				t.Errorf("finished %v after the engine's start: got %v", finishedAfterStart, err)
			}
		})
	}
}
