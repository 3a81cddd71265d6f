package engine_test

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"golang.org/x/time/rate"

	"github.com/skep/skep/internal/docker/engine"
)

var figures = flag.Bool("figures", false, "count the requests for tasks, and print them for bench/check")

// TestFigures_ofTasks counts the requests of a manager to an engine as tasks start, stop and are removed.
func TestFigures_ofTasks(t *testing.T) {
	if !*figures {
		t.Skip("needs -figures; make bench-check runs it")
	}
	t.Run("alone", func(t *testing.T) { countTaskRequests(t, "alone", 1) })
	t.Run("among_100_engines", func(t *testing.T) { countTaskRequests(t, "among_100_engines", 100) })
}

// countTaskRequests counts for one of several equally busy engines, which gets its share of the manager's pace.
func countTaskRequests(t *testing.T, name string, engines int) {
	share := func(f *fake, cfg *engine.Config) {
		asNode(f, cfg)
		cfg.ProbeInterval = time.Hour // probes, and the full refreshes after them, come at random times
		cfg.TaskPace = rate.NewLimiter(cfg.TaskPace.Limit()/rate.Limit(engines), cfg.TaskPace.Burst()/engines)
	}
	inVirtualTime(t, share, func(t *testing.T, f *fake, e *engine.Engine, _ *recorder) {
		// count takes 100 tasks through a step, and checks how many containers the manager then knows in a state.
		count := func(step, state string, want int, do func(id string)) {
			f.ForgetRequests()
			for i := range 100 {
				do(fmt.Sprintf("task%03d", i))
				advance(50 * time.Millisecond)
			}
			advance(3 * time.Second)
			got := 0
			for _, c := range e.Containers() {
				if c.State.Status == state {
					got++
				}
			}
			if got != want {
				t.Fatalf("after %s, %d containers are %s, want %d", step, got, state, want)
			}
			fmt.Printf("BenchmarkFollowTasks/%s/%s 1 %d requests/100-tasks\n", name, step, f.asked(""))
		}
		count("start", "running", 100, func(id string) {
			created := f.createTask(id)
			advance(50 * time.Millisecond)
			created.start(container.State{Status: container.StateRunning})
		})
		count("stop", "exited", 100, func(id string) {
			stopped := task{f, id}
			stopped.emit("kill")
			advance(50 * time.Millisecond)
			f.SetState(id, container.State{Status: container.StateExited})
			f.Emit("network", "disconnect", "net1", map[string]string{"container": id})
			stopped.emit("stop")
			stopped.emit("die")
		})
		count("remove", "exited", 0, func(id string) {
			f.RemoveContainer(id)
			task{f, id}.emit("destroy")
		})
	})
}
