package multiengine_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/taskfilter"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/containers"
	"github.com/skep/skep/internal/multiengine/events"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/testing/enginetest"
)

// taskSwarm has the nodes n1 and n2. The swarm's state has the task a, which runs on n2.
type taskSwarm struct {
	*multiengine.Cluster
	swarm  *clustertest.Swarm
	n1, n2 *enginetest.Engine
	a      string // the ID of the task's container
}

func labelsOfTask(id string) map[string]string {
	return map[string]string{taskfilter.Label: "", taskfilter.LabelID: id, taskfilter.LabelName: "web.1." + id}
}

func addTask(e *enginetest.Engine, id string) string {
	return e.AddContainer(enginetest.Container{Name: "web.1." + id, Labels: labelsOfTask(id), Running: true})
}

// withTasks runs a test in virtual time: with nodes that leave tasks out, and with plain engines, which do not.
func withTasks(t *testing.T, test func(*testing.T, taskSwarm)) {
	for name, filters := range map[string]bool{"skep": true, "plain engines": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes := enginetest.StartMany(t, 2)
				for _, e := range nodes {
					clustertest.AddBusybox(e)
					if node := taskfilter.Wrap(http.HandlerFunc(e.Answer)); filters {
						e.Handle("GET", "/events", node.ServeHTTP)
						e.Handle("GET", "/containers/json", node.ServeHTTP)
					}
				}
				s := taskSwarm{n1: nodes[0], n2: nodes[1], a: addTask(nodes[1], "a")}
				s.swarm = &clustertest.Swarm{Slots: map[string][]state.Task{
					"web.1": {{ID: "a", NodeID: "n2", ContainerID: s.a, Running: true}},
				}}
				s.Cluster = s.swarm.Manage(t, multiengine.Config{}, nodes...)
				pass(time.Second)
				s.listsSent()
				test(t, s)
			})
		})
	}
}

// pass lets virtual time pass.
func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// listsSent returns the nodes that were asked about containers since the last call.
func (s taskSwarm) listsSent() (nodes string) {
	for _, e := range []*enginetest.Engine{s.n1, s.n2} {
		if len(e.Requests("GET /containers")) > 0 {
			nodes += e.Name()
		}
		e.ForgetRequests()
	}
	return nodes
}

// ps returns the sorted names of all containers that pass the filters.
func (s taskSwarm) ps(t *testing.T, filters ...string) string {
	t.Helper()
	names := clustertest.ListNames(t, s.Cluster, containers.ListOptions{All: true, Filters: apifilter.New(filters...)})
	return strings.Join(slices.Sorted(strings.FieldsSeq(names)), " ")
}

func (s taskSwarm) statusOfA(t *testing.T) string {
	t.Helper()
	list, err := clustertest.ListJSON(s.Cluster, containers.ListOptions{})
	entries := clustertest.Decode[[]container.Summary](t, list)
	if err != nil || len(entries) != 1 || entries[0].ID != s.a {
		t.Fatalf("got %s, %v; want the task a", list, err)
	}
	return entries[0].Status
}

func TestTasks_causeNoRequestsAndAreInTheNextList(t *testing.T) {
	withTasks(t, func(t *testing.T, s taskSwarm) {
		b := addTask(s.n1, "b")
		s.n1.Emit("network", "connect", "bridge", map[string]string{"container": b})
		pass(time.Second)
		if asked := s.listsSent(); asked != "" {
			t.Errorf("the start of a task has caused requests to %s", asked)
		}
		pass(2 * time.Minute) // with full refreshes
		s.EachContainer(func(c *state.Container) bool {
			t.Errorf("an inventory has %s", c.Name())
			return true
		})
		s.n1.AddContainer(enginetest.Container{Name: "committed", Labels: labelsOfTask("b")})
		synctest.Wait()
		addTask(s.n1, "c")
		s.n1.RemoveContainer(b)
		if got := s.ps(t); got != "committed web.1.a web.1.c" {
			t.Errorf("got %q", got)
		}
	})
}

func TestTasks_areAskedOnlyWhereFiltersAndReferencesLead(t *testing.T) {
	withTasks(t, func(t *testing.T, s taskSwarm) {
		b, c := addTask(s.n1, "b"), addTask(s.n1, "c") // the swarm's state does not have them
		s.n1.SetState(b, container.State{Status: container.StateExited, ExitCode: 3})
		s.n1.SetState(c, container.State{Status: container.StateRunning, Health: &container.Health{Status: "unhealthy"}})
		for filter, want := range map[string]string{
			"node=n2": "web.1.a from n2", "id=" + s.a: "web.1.a from n2", "id=" + b: "web.1.b from n1n2",
			"is-task=false": " from ", "exited=3": "web.1.b from n1n2", "health=unhealthy": "web.1.c from n1n2",
			"status=exited": "web.1.b from n1n2", "label=" + taskfilter.LabelID + "=a": "web.1.a from n1n2",
		} {
			if got := s.ps(t, filter) + " from " + s.listsSent(); got != want {
				t.Errorf("%s: got %q, want %q", filter, got, want)
			}
		}
		for ref, want := range map[string]string{
			"web.1": "web.1.a from n2", s.a: "web.1.a from n2", s.a[:12]: "web.1.a from n2",
			b: "web.1.b from n1n2", "web.1.b": "web.1.b from n1n2", "n1/" + b: "web.1.b from n1",
			"n1/" + s.a: "none from n1", "nginx": "none from ",
		} {
			got := "none"
			if found, err := s.Find(t.Context(), ref); err == nil {
				got = found.Name()
			}
			if got += " from " + s.listsSent(); got != want {
				t.Errorf("%s: got %q, want %q", ref, got, want)
			}
		}
	})
}

func TestTasks_cannotBeTakenOverByTheIDOfAnotherNodesContainer(t *testing.T) {
	withTasks(t, func(t *testing.T, s taskSwarm) {
		s.n1.AddContainer(enginetest.Container{ID: s.a, Name: "twin"})
		pass(time.Second)
		if found, err := s.Find(t.Context(), s.a); !errdefs.IsInvalidArgument(err) {
			t.Errorf("got %v, %v; want it to be ambiguous", found, err)
		}
	})
}

func TestTasks_ofAFrozenEngineDelayOneList(t *testing.T) {
	withTasks(t, func(t *testing.T, s taskSwarm) {
		s.n2.Freeze()
		began := time.Now()
		for range 3 {
			if got := s.statusOfA(t); got != "Host Not Responding" {
				t.Errorf("got the status %q", got)
			}
		}
		if took := time.Since(began); took != engine.ListTimeout {
			t.Errorf("three lists took %s", took)
		}
		s.n2.Thaw()
		pass(time.Second)
		if got := s.statusOfA(t); !strings.HasPrefix(got, "Up ") {
			t.Errorf("after the thaw, got the status %q", got)
		}
	})
}

func TestTasks_ofANodeThatWasNeverReachedComeFromTheSwarm(t *testing.T) {
	withTasks(t, func(t *testing.T, s taskSwarm) {
		s.n2.Down()
		s.Cluster = s.swarm.Start(t, multiengine.Config{}, s.n1, s.n2)
		pass(time.Second)
		if got := s.statusOfA(t); got != "Host Down" {
			t.Errorf("got the status %q", got)
		}
		for _, ref := range []string{"web.1", s.a, "n2/" + s.a} {
			if _, err := s.Reachable(t.Context(), ref); !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), "node n2") {
				t.Errorf("%s: got %v", ref, err)
			}
		}
	})
}

func TestTasks_haveTheirEventsSentOnceWhileAClientListens(t *testing.T) {
	withTasks(t, func(t *testing.T, s taskSwarm) {
		emit := func(action string) {
			attributes := labelsOfTask("a")
			attributes["name"] = "web.1.a"
			s.n2.Emit("container", action, "a", attributes)
		}
		for range 2 {
			began := time.Now()
			emit("top")
			pass(100 * time.Millisecond)
			past, _ := clustertest.Listen(t, s.Cluster, events.Options{Since: began, Until: time.Now()}).End()
			if !slices.Equal(past, []string{"n2:top:a"}) {
				t.Errorf("got the past events %v", past)
			}
			live := clustertest.Listen(t, s.Cluster, events.Options{})
			emit("kill")
			pass(time.Second)
			s.n2.Cut()
			s.n2.Emit("image", "tag", "i", nil)
			emit("die")
			pass(10 * time.Second)
			live.Stop()
			if got, _ := live.End(); !slices.Equal(got, []string{"n2:kill:a", "n2:tag:i", "n2:die:a"}) {
				t.Errorf("got the events %v", got)
			}
			if pass(time.Second); s.n2.Listeners() != 1 {
				t.Errorf("without a client, the node has %d streams", s.n2.Listeners())
			}
		}
	})
}

func TestTasks_areCountedWithTheirPauses(t *testing.T) {
	withTasks(t, func(t *testing.T, s taskSwarm) {
		expect := func(when string, running, paused int) {
			if got := s.Reporter.Info(); got.ContainersRunning != running || got.ContainersPaused != paused {
				t.Errorf("%s, %d run and %d are paused", when, got.ContainersRunning, got.ContainersPaused)
			}
		}
		expect("at first", 1, 0)
		pause := engine.Request{Method: http.MethodPost, Path: "/containers/" + s.a + "/pause"}
		if err := s.Engines()[1].Call(t.Context(), pause, nil, nil); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		expect("after a pause", 0, 1)
		s.Cluster = s.swarm.Manage(t, multiengine.Config{}, s.n1, s.n2)
		expect("for a new manager", 0, 1)
		s.n2.SetState(s.a, container.State{Status: container.StateRunning})
		pass(2 * time.Minute)
		expect("after an unpause without an event", 1, 0)
	})
}

func TestTasks_countInPlacement(t *testing.T) {
	withTasks(t, func(t *testing.T, s taskSwarm) {
		for _, c := range []struct{ name, option, node string }{
			{"first", `"Env":[]`, "n1"},
			{"label", `"Env":["affinity:` + taskfilter.LabelID + `==a"]`, "n2"},
			{"slot", `"Env":["affinity:container==web.1"]`, "n2"},
			{"pattern", `"Env":["affinity:container==web.*"]`, "n2"},
			{"shares", `"HostConfig":{"PidMode":"container:web.1"}`, "n2"},
		} {
			_, err := clustertest.Create(t.Context(), s.Cluster, c.name, `{"Image":"busybox",`+c.option+`}`)
			if err != nil || clustertest.NodeOf(t, s.Cluster, c.name) != c.node {
				t.Errorf("%s is not on %s: %v", c.name, c.node, err)
			}
		}
	})
}
