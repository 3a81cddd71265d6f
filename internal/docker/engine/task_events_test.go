package engine_test

import (
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/testing/enginetest"
)

// asNode configures the engine of a swarm's node, as a manager follows it.
func asNode(_ *fake, cfg *engine.Config) {
	cfg.Address, cfg.TaskPace = "node://n7", engine.NewTaskPace()
	cfg.Node = func() (id, name string) { return "n7", "seven" }
	cfg.Multiplexes = func() bool { return true }
}

// task is the container of a task on a fake.
type task struct {
	*fake
	id string
}

func (t task) labels() map[string]string { return map[string]string{"com.docker.swarm.task": ""} }

func (t task) emit(action string) { t.Emit("container", action, t.id, t.labels()) }

func (f *fake) createTask(id string) task {
	t := task{f, id}
	f.AddContainer(enginetest.Container{ID: id, Name: id, Labels: t.labels()})
	t.emit("create")
	return t
}

func (t task) start(state container.State) {
	t.SetState(t.id, state)
	t.Emit("network", "connect", "net1", map[string]string{"container": t.id})
	t.emit("start")
}

func TestTasks_areReadOnceForTheirStart(t *testing.T) {
	inVirtualTime(t, asNode, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		f.ForgetRequests()
		created := time.Now()
		web := f.createTask("web")
		advance(500 * time.Millisecond)
		started := time.Now()
		web.start(container.State{Status: container.StateRunning})
		advance(50 * time.Millisecond)
		c := e.Container("web")
		if c == nil || !c.State.Running || !c.State.StartedAt.Round(time.Millisecond).Equal(started.Round(time.Millisecond)) ||
			!c.Created.Round(time.Millisecond).Equal(created.Round(time.Millisecond)) {
			t.Fatalf("got %+v, want a container that was created at %v, and has run since %v", c, created, started)
		}
		advance(2 * time.Minute) // with full refreshes
		if got := f.Requests("GET /v1.44/containers/web"); len(got) != 0 {
			t.Errorf("the container was inspected: %v", got)
		}

		f.SetState("web", container.State{Status: container.StateExited, ExitCode: 3})
		web.emit("die")
		advance(50 * time.Millisecond)
		if got := e.Container("web").State; got.Running || got.ExitCode != 3 {
			t.Errorf("after its end, the state is %+v, want the exit code 3", got)
		}
	})
}

func TestTasks_areInspectedIfTheListDoesNotTellAll(t *testing.T) {
	for name, state := range map[string]container.State{
		"with a health check": {Status: container.StateRunning, Health: &container.Health{Status: container.Starting}},
		"ended at once":       {Status: container.StateExited, ExitCode: 1},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, asNode, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
				f.createTask("web").start(state)
				advance(50 * time.Millisecond)
				got := e.Container("web").State
				if got.ExitCode != state.ExitCode || (got.Health.Status == "") != (state.Health == nil) {
					t.Errorf("got the state %+v, want %+v", got, state)
				}
			})
		})
	}
}

func TestTasks_areShownWithoutAStart(t *testing.T) {
	inVirtualTime(t, asNode, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		web := f.createTask("web")
		advance(1500 * time.Millisecond)
		if c := e.Container("web"); c == nil || c.State.Status != "created" {
			t.Fatalf("got %+v, want a created container", c)
		}
		web.start(container.State{Status: container.StateRunning})
		advance(50 * time.Millisecond)
		if !e.Container("web").State.Running {
			t.Error("a late start is not shown")
		}
	})
}

func TestTasks_areReadOnceIfTheyStartInTurn(t *testing.T) {
	inVirtualTime(t, asNode, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		f.ForgetRequests()
		var created []task
		for i := range 10 {
			created = append(created, f.createTask(fmt.Sprint("web", i)))
		}
		for _, web := range created {
			advance(400 * time.Millisecond)
			web.start(container.State{Status: container.StateRunning})
		}
		if lists := f.asked("GET /v1.44/containers/json"); lists != 0 || len(e.Announced()) != 10 {
			t.Errorf("got %d lists during the starts, and the announcements %v; want none, and all", lists, e.Announced())
		}
		advance(3 * time.Second)
		if lists := f.asked("GET /v1.44/containers/json"); lists != 1 {
			t.Errorf("got %d lists, want one after the last start", lists)
		}
		if got := f.Requests("GET /v1.44/containers/web"); len(got) != 0 || len(e.Containers()) != 10 {
			t.Errorf("%d containers are known after the inspects %v, want 10 after none", len(e.Containers()), got)
		}
	})
}

func TestTasks_ofABurstAreShownAfter20SecondsAtTheLatest(t *testing.T) {
	inVirtualTime(t, asNode, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		for i := range 5 {
			f.createTask(fmt.Sprint("waits", i))
		}
		for i := range 21 {
			f.createTask(fmt.Sprint("web", i, "x")).start(container.State{Status: container.StateRunning})
			advance(time.Second)
		}
		if c := e.Container("web0x"); c == nil || !c.State.Running {
			t.Errorf("after 21 s, the first container is %+v", c)
		}
	})
}

func TestTasks_thatEndDuringABurstDoNotWaitForIt(t *testing.T) {
	inVirtualTime(t, asNode, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		for i := range 10 {
			f.createTask(fmt.Sprint("waits", i))
		}
		web := f.createTask("web")
		web.start(container.State{Status: container.StateExited, ExitCode: 3})
		web.emit("die")
		advance(50 * time.Millisecond)
		if c := e.Container("web"); c == nil || c.State.ExitCode != 3 {
			t.Errorf("got %+v, want the exit code 3", c)
		}
	})
}

func TestTasks_withVolumesThatKeepStartingAreShownWithinSeconds_andSaveProbes(t *testing.T) {
	probeOften := func(f *fake, cfg *engine.Config) {
		asNode(f, cfg)
		cfg.ProbeInterval = time.Second
	}
	inVirtualTime(t, probeOften, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		var created []task
		for i := range 40 {
			created = append(created, f.createTask(fmt.Sprint("web", i, "x")))
		}
		f.ForgetRequests()
		for i, web := range created[:30] {
			f.Emit("volume", "mount", "data", map[string]string{"container": web.id})
			web.start(container.State{Status: container.StateRunning})
			advance(500 * time.Millisecond)
			if known := len(e.Containers()); known < i-8 {
				t.Fatalf("%d containers are known after %d starts, want those of 4 s ago", known, i+1)
			}
		}
		if probes := f.asked("GET /_ping"); probes < 3 || probes > 6 {
			t.Errorf("got %d probes in 15 s, want about 4", probes)
		}
	})
}

func TestTasks_areShownWithoutAStartOnABusyEngine(t *testing.T) {
	inVirtualTime(t, asNode, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		f.createTask("waits")
		for i := range 44 {
			f.createTask(fmt.Sprint("web", i, "x")).start(container.State{Status: container.StateRunning})
			advance(500 * time.Millisecond)
		}
		if e.Container("waits") == nil {
			t.Error("a created container is not shown after 22 s")
		}
	})
}

func TestTasks_areReadOnceForTheirStop(t *testing.T) {
	inVirtualTime(t, asNode, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		web := f.createTask("web")
		web.start(container.State{Status: container.StateRunning})
		advance(50 * time.Millisecond)
		f.ForgetRequests()
		web.emit("kill")
		advance(50 * time.Millisecond)
		f.SetState("web", container.State{Status: container.StateExited, ExitCode: 143})
		for _, action := range []string{"die", "stop"} {
			web.emit(action)
			advance(50 * time.Millisecond)
		}
		if got := f.Requests("GET /v1.44/containers/web"); len(got) != 1 || e.Container("web").State.ExitCode != 143 {
			t.Errorf("the state is %+v after the inspects %v, want exit code 143 after one", e.Container("web").State, got)
		}
	})
}

func TestTasks_waitForTheirTurnAndOtherContainersDoNot(t *testing.T) {
	busy := func(f *fake, cfg *engine.Config) {
		asNode(f, cfg)
		for cfg.TaskPace.Tokens() > -5*float64(cfg.TaskPace.Limit()) { // other engines wait for five seconds
			cfg.TaskPace.Reserve()
		}
	}
	inVirtualTime(t, busy, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		f.ForgetRequests()
		for i := range 20 {
			f.createTask(fmt.Sprint("web", i, "x")).start(container.State{Status: container.StateRunning})
			advance(10 * time.Millisecond)
		}
		f.put(fakeContainer{ID: "own"})
		f.emit("start", "own")
		advance(50 * time.Millisecond)
		if len(e.Containers()) != 1 {
			t.Fatalf("%d containers are known, want only the one of the user", len(e.Containers()))
		}
		advance(6 * time.Second)
		if lists := f.asked("GET /v1.44/containers/json"); len(e.Containers()) != 21 || lists != 2 {
			t.Errorf("%d containers are known after %d lists, want 21 after 2", len(e.Containers()), lists)
		}
	})
}

func TestMultiplexed_keepsOneConnectionThroughTimeouts(t *testing.T) {
	inVirtualTime(t, asNode, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		for range 5 {
			f.Freeze()
			for e.Status().Failures == 0 {
				advance(100 * time.Millisecond)
			}
			f.Thaw()
			advance(time.Minute)
		}
		if f.Dials() != 1 || e.State() != engine.Healthy {
			t.Errorf("the engine is %s after %d connections, want healthy after 1", e.State(), f.Dials())
		}
		err := e.Call(t.Context(), engine.Request{Method: http.MethodGet, Path: "/info"}, nil, nil)
		if err != nil || f.Dials() != 2 {
			t.Errorf("a user's request: got error %v and %d connections, want one of its own", err, f.Dials())
		}
	})
}

func TestProbes_ofALargeSwarmWaitLongerUntilTheNodeIsDown(t *testing.T) {
	var down atomic.Bool
	inLargeSwarm := func(f *fake, cfg *engine.Config) {
		asNode(f, cfg)
		cfg.ProbeInterval, cfg.NodeIsUp = 30*time.Second, func() bool { return !down.Load() }
	}
	inVirtualTime(t, inLargeSwarm, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		f.Delay("GET", "/_ping", 8*time.Second)
		advance(2 * time.Minute)
		if e.State() != engine.Healthy {
			t.Errorf("the slow engine of a node that is up is %s", e.State())
		}
		down.Store(true)
		e.RetryNow()
		advance(16 * time.Second) // a probe may have begun before
		if e.State() != engine.Unhealthy {
			t.Errorf("the slow engine of a node that is down is %s", e.State())
		}
	})
}

func TestMultiplexed_recoversFromAnOutage(t *testing.T) {
	for name, outage := range map[string][2]func(*enginetest.Engine){
		"frozen": {(*enginetest.Engine).Freeze, (*enginetest.Engine).Thaw},
		"down":   {(*enginetest.Engine).Down, (*enginetest.Engine).Up},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, asNode, func(t *testing.T, f *fake, e *engine.Engine, o *recorder) {
				outage[0](f.Engine)
				advance(20 * time.Second)
				if e.State() != engine.Unhealthy {
					t.Fatalf("the engine is %s", e.State())
				}
				outage[1](f.Engine)
				advance(10 * time.Second)
				f.emit("start", "after")
				advance(time.Second)
				if e.State() != engine.Healthy || !slices.Contains(o.Actions(), "start:after") {
					t.Errorf("the engine is %s, with the events %v", e.State(), o.Actions())
				}
			})
		})
	}
}

func TestAnnounced_hasContainersUntilTheyAreRead(t *testing.T) {
	inVirtualTime(t, asNode, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		web := f.createTask("web")
		advance(time.Millisecond)
		if got := e.Announced(); !slices.Equal(got, []string{"web"}) {
			t.Fatalf("after a create, %v are announced", got)
		}
		if err := e.ReadAnnounced(t.Context()); err != nil || e.Container("web") == nil || e.Announced() != nil {
			t.Fatalf("after the read: %v, and %v are announced", err, e.Announced())
		}
		web.start(container.State{Status: container.StateRunning})
		advance(time.Millisecond)
		if got := e.Announced(); len(got) != 1 {
			t.Errorf("after a start, %v are announced", got)
		}
		advance(2 * time.Second)
		if got := e.Announced(); got != nil {
			t.Errorf("after the read in the background, %v are announced", got)
		}

		f.Handle("GET", "/containers/json", func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "broken", 500) })
		web.emit("die")
		advance(31 * time.Second)
		if got := e.Announced(); got != nil {
			t.Errorf("requests still wait for %v, which cannot be read", got)
		}
	})
}
