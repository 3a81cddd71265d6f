package reschedule_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/events"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/testing/enginetest"
)

// unchanged makes engines report that containers have no changed files.
func unchanged(engines ...*enginetest.Engine) {
	for _, e := range engines {
		e.Handle("GET", "/containers/{name}/changes", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "null") })
	}
}

// clusterEvents collects the cluster's own events as ACTION ATTRIBUTES.
func clusterEvents(t *testing.T, c *multiengine.Cluster) func() string {
	t.Helper()
	var mu sync.Mutex
	var all strings.Builder
	ctx, cancel := context.WithCancel(context.Background())
	started, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		_ = c.Broker.Events(ctx, events.Options{}, func() { close(started) }, func(raw json.RawMessage) error {
			mu.Lock()
			defer mu.Unlock()
			all.Write(raw)
			return nil
		})
	}()
	<-started
	t.Cleanup(func() { cancel(); <-done })
	return func() string {
		mu.Lock()
		defer mu.Unlock()
		return all.String()
	}
}

func TestReschedule_recreatesAContainerOfAFailedEngine(t *testing.T) {
	cfg := clustertest.Rescheduling()
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	for _, e := range engines {
		e.AddNetwork(enginetest.Network{Name: "front"})
		e.AddNetwork(enginetest.Network{Name: "back"})
	}
	was := clustertest.Web("a")
	was.HostConfig = map[string]any{"Binds": []string{"data:/data"}, "NetworkMode": "front", "Later": 1.5}
	was.Networks = map[string]any{
		"front": map[string]any{"Aliases": []string{"www"}, "NetworkID": clustertest.ID("f"), "IPAddress": "10.0.0.2"},
		"back":  map[string]any{"IPAMConfig": map[string]any{"IPv4Address": "10.1.0.9"}, "NetworkID": clustertest.ID("b")},
	}
	engines[0].AddContainer(was)
	engines[0].AddContainer(enginetest.Container{Name: "stays", Image: "busybox", Running: true})
	stopped := clustertest.Web("b")
	stopped.Running = false
	engines[0].AddContainer(stopped)
	c := enginetest.Cluster(t, cfg, engines...)
	events := clusterEvents(t, c)
	clustertest.WaitRecorded(t, cfg, 2)
	engines[0].Down()
	enginetest.Eventually(t, "it runs on n2", func() bool {
		return clustertest.Runs(engines[1], "web-a") && clustertest.Named(engines[1], "web-b") != nil
	})
	made := clustertest.Named(engines[1], "web-a")
	body := clustertest.Decode[struct {
		Labels           map[string]string
		HostConfig       json.RawMessage
		NetworkingConfig json.RawMessage
	}](t, made.Config)
	if diff := cmp.Diff(clustertest.RescheduleLabels("a", state.LabelGeneration, "1"), body.Labels); diff != "" {
		t.Error(diff)
	}
	if got := string(body.NetworkingConfig); got != `{"EndpointsConfig":{"front":{"Aliases":["www"]}}}` {
		t.Errorf("made on %s", got)
	}
	if got := string(body.HostConfig); !strings.Contains(got, `"data:/data"`) || !strings.Contains(got, `"Later":1.5`) {
		t.Errorf("made with %s", got)
	}
	if n := len(engines[1].Requests("POST /networks/back/connect")); n != 1 {
		t.Errorf("connected to the second network %d times", n)
	}
	if clustertest.Runs(engines[1], "web-b") {
		t.Error("what did not run was started")
	}
	enginetest.Eventually(t, "the event is published", func() bool {
		return strings.Contains(events(), `"container_rescheduled"`) && strings.Contains(events(), `"from.node":"n1"`)
	})
	if got := c.Reporter.Stats().Moved; got == 0 {
		t.Error("no move is counted")
	}
	for _, ref := range []string{"web-a", clustertest.ID("a"), made.ID} {
		if on := clustertest.NodeOf(t, c, ref); on != "n2" {
			t.Errorf("%s is on %s", ref, on)
		}
	}
	// The engine reports the container that is not started slightly before it is in the list.
	enginetest.Eventually(t, "each is shown once", func() bool {
		shown := clustertest.ShownNames(t, c)
		slices.Sort(shown)
		return slices.Equal(shown, []string{"/n1/stays", "/n2/web-a", "/n2/web-b"})
	})
}

func TestReschedule_stopsAContainerThatReturnsWhileItsReplacementRuns(t *testing.T) {
	cfg := clustertest.Rescheduling()
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	data := clustertest.Web("a")
	data.Mounts = []map[string]any{{"Type": "volume", "Name": clustertest.ID("aa"), "Destination": "/data"}}
	holds := engines[0].AddContainer(data)
	empty := clustertest.Web("b")
	empty.HostConfig = map[string]any{"Binds": []string{"named:/data"}, "Init": true}
	empty.Mounts = []map[string]any{{"Type": "volume", "Name": "named", "Destination": "/data"}}
	withInit := engines[0].AddContainer(empty)
	written := engines[0].AddContainer(clustertest.Web("c"))
	c := enginetest.Cluster(t, cfg, engines...)
	events := clusterEvents(t, c)
	clustertest.WaitRecorded(t, cfg, 3)
	engines[0].Down()
	enginetest.Eventually(t, "all run on n2", func() bool {
		return clustertest.Runs(engines[1], "web-a") && clustertest.Runs(engines[1], "web-b") && clustertest.Runs(engines[1], "web-c")
	})
	engines[0].Up()
	unchanged(engines[0])
	mountPoints := `[{"Path":"/sbin","Kind":0},{"Path":"/sbin/docker-init","Kind":1},{"Path":"/data","Kind":1}]`
	engines[0].Handle("GET", "/containers/"+withInit+"/changes", clustertest.Respond(mountPoints))
	engines[0].Handle("GET", "/containers/"+written+"/changes", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `[{"Path":"/x","Kind":1}]`) })
	enginetest.Eventually(t, "all is settled on n1", func() bool {
		return len(engines[0].Containers()) == 2 &&
			clustertest.Named(engines[0], "web-a-superseded-"+holds[:12]) != nil && clustertest.Named(engines[0], "web-c-superseded-"+written[:12]) != nil
	})
	for _, kept := range engines[0].Containers() {
		if kept.Running {
			t.Errorf("%s runs", kept.Name)
		}
	}
	if got := engines[0].Requests("DELETE /containers/"); len(got) != 1 || strings.Contains(got[0], "v=") || strings.Contains(got[0], "force") {
		t.Errorf("removed with %q", got)
	}
	for _, name := range []string{"web-a", "web-b", "web-c"} {
		if !clustertest.Runs(engines[1], name) {
			t.Errorf("%s does not run any more", name)
		}
	}
	enginetest.Eventually(t, "the events are published", func() bool {
		return strings.Count(events(), `"Action":"container_superseded"`) == 3 && strings.Contains(events(), `"kept":"web-a-superseded-`+holds[:12]+`"`)
	})
	// The superseded container can be found, and no longer counts as a replica.
	enginetest.Eventually(t, "docker ps shows both", func() bool {
		return strings.Contains(fmt.Sprint(clustertest.ShownNames(t, c)), "/n1/web-a-superseded-"+holds[:12]) && strings.Contains(fmt.Sprint(clustertest.ShownNames(t, c)), "/n2/web-a")
	})
	if on := clustertest.NodeOf(t, c, clustertest.ID("a")); on != "n2" {
		t.Errorf("the swarm ID is on %s", on)
	}
}

func TestReschedule_keepsAContainerThatReturnsBeforeItsReplacementRuns(t *testing.T) {
	cfg := clustertest.Rescheduling()
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	engines[0].AddContainer(clustertest.Web("a"))
	engines[1].Fail("POST", "/containers/{name}/start", http.StatusInternalServerError, "port is in use")
	c := enginetest.Cluster(t, cfg, engines...)
	clustertest.WaitRecorded(t, cfg, 1)
	engines[0].Down()
	enginetest.Eventually(t, "it is made on n2", func() bool { return clustertest.Named(engines[1], "web-a") != nil })
	engines[0].Up()
	enginetest.Eventually(t, "the replacement is gone", func() bool { return clustertest.Named(engines[1], "web-a") == nil })
	enginetest.Eventually(t, "it is shown on n1", func() bool { return fmt.Sprint(clustertest.ShownNames(t, c)) == "[/n1/web-a]" })
	if !clustertest.Runs(engines[0], "web-a") {
		t.Error("the only one was stopped")
	}
}

func TestReschedule_retriesUntilAnEngineHasCapacity(t *testing.T) {
	t.Parallel() // it waits for a retry
	cfg := clustertest.Rescheduling()
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	engines[0].AddContainer(clustertest.Web("a"))
	engines[1].Fail("POST", "/containers/create", http.StatusInternalServerError, "no space left on device")
	enginetest.Cluster(t, cfg, engines...)
	clustertest.WaitRecorded(t, cfg, 1)
	engines[0].Down()
	enginetest.Eventually(t, "it was tried twice", func() bool { return len(engines[1].Requests("POST /containers/create")) >= 2 })
	engines[1].Up()
	enginetest.Eventually(t, "it runs on n2", func() bool { return clustertest.Runs(engines[1], "web-a") })
}

func TestReschedule_constraintsApplyAgain(t *testing.T) {
	cfg := clustertest.Rescheduling()
	n1 := enginetest.Start(t, enginetest.Config{Name: "n1", Labels: []string{"rack=a"}})
	n2 := enginetest.Start(t, enginetest.Config{Name: "n2", Labels: []string{"rack=b"}})
	n3 := enginetest.Start(t, enginetest.Config{Name: "n3", Labels: []string{"rack=a"}})
	clustertest.AddBusybox(n1, n2, n3)
	hard, soft := clustertest.Web("a"), clustertest.Web("b")
	hard.Labels[state.LabelConstraints] = `["node==n1"]`
	soft.Labels[state.LabelConstraints] = `["rack==a","node==~n1"]`
	n1.AddContainer(hard)
	n1.AddContainer(soft)
	c := enginetest.Cluster(t, cfg, n1, n2, n3)
	clustertest.WaitRecorded(t, cfg, 2)
	n1.Down()
	enginetest.Eventually(t, "the one that may go elsewhere does", func() bool { return clustertest.Runs(n3, "web-b") })
	if clustertest.Named(n2, "web-a") != nil || clustertest.Named(n3, "web-a") != nil || clustertest.Named(n2, "web-b") != nil {
		t.Error("a condition was not met")
	}
	if on := clustertest.NodeOf(t, c, "web-a"); on != "n1" {
		t.Errorf("the one that may not is shown on %s", on)
	}
}

func TestReschedule_movesInParallelButBounded(t *testing.T) {
	cfg := clustertest.Rescheduling()
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	const many = 20
	for i := range many {
		engines[0].AddContainer(clustertest.Web(fmt.Sprintf("%02x", i+16)))
	}
	arrived, goOn := make(chan struct{}, many), make(chan struct{})
	engines[1].Handle("POST", "/containers/{name}/start", func(w http.ResponseWriter, _ *http.Request) {
		arrived <- struct{}{}
		<-goOn
		w.WriteHeader(http.StatusNoContent)
	})
	t.Cleanup(sync.OnceFunc(func() { close(goOn) }))
	enginetest.Cluster(t, cfg, engines...)
	clustertest.WaitRecorded(t, cfg, many)
	engines[0].Down()
	enginetest.Eventually(t, "eight are under way", func() bool { return len(arrived) == 8 })
	if n := len(engines[1].Requests("POST /containers/create")); n != 8 {
		t.Errorf("%d were made", n)
	}
}

func TestReschedule_usersCannotSetTheGeneration(t *testing.T) {
	cfg := clustertest.Rescheduling()
	e := enginetest.Start(t, enginetest.Config{})
	clustertest.AddBusybox(e)
	c := enginetest.Cluster(t, cfg, e)
	first, err := clustertest.Create(t.Context(), c, "one", `{"Image":"busybox","Env":["reschedule:on-node-failure"]}`)
	if err != nil {
		t.Fatal(err)
	}
	labels := e.Containers()[first].Labels
	labels[state.LabelGeneration] = "7"
	text, err := json.Marshal(map[string]any{"Image": "busybox", "Labels": labels})
	if err != nil {
		t.Fatal(err)
	}
	second, err := clustertest.Create(t.Context(), c, "two", string(text))
	if err != nil {
		t.Fatal(err)
	}
	copied := e.Containers()[second].Labels
	if _, there := copied[state.LabelGeneration]; there || copied[state.LabelSwarmID] == labels[state.LabelSwarmID] {
		t.Errorf("the copy passes for the first: %v", copied)
	}
}

// The engines that a container is moved between may have different numbers of processors.
func TestStandaloneSwarm_movedContainersKeepTheirProcessors(t *testing.T) {
	cfg := clustertest.Rescheduling()
	cfg.StandaloneSwarm = true
	from, to := enginetest.Start(t, enginetest.Config{Name: "n1", CPUs: 2}), enginetest.Start(t, enginetest.Config{Name: "n2", CPUs: 4})
	clustertest.AddBusybox(from, to)
	was := clustertest.Web("a")
	was.HostConfig = map[string]any{"CpuShares": 512}
	from.AddContainer(was)
	enginetest.Cluster(t, cfg, from, to)
	clustertest.WaitRecorded(t, cfg, 1)
	from.Down()
	enginetest.Eventually(t, "it runs on n2", func() bool { return clustertest.Runs(to, "web-a") })
	if got := clustertest.CPUShares(t, to, "web-a"); got != 256 {
		t.Errorf("moved from 2 processors to 4, 512 shares are %d, want 256", got)
	}
}
