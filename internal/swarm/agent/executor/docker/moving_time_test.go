package docker_test

import (
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor/docker"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// Containers of the task of startMoving: before its start, and before it gets its names among the engines.
const (
	movingCreated = `{"Id":"c1","Name":"/web.3.t1","Config":{"Labels":{"skep.task":"t1"}},
		"State":{"Status":"created"},"NetworkSettings":{}}`
	movingHealthy = `{"Id":"c1","Name":"/web.3.t1","Config":{"Labels":{"skep.task":"t1"},"Healthcheck":{"Test":["CMD","x"]}},
		"State":{"Status":"running","Running":true,"Health":{"Status":"healthy"}},"NetworkSettings":{"Networks":{"town":{}}}}`
)

// A container that gets into the engine's network after the others were detached would keep that network forever.
func TestConfigure_detachesAContainerThatWasBeingAttached(t *testing.T) {
	for _, c := range []struct{ name, container, firstRequest, slowRequest string }{
		{"it starts", movingCreated, "/networks/net1/connect", "/containers/c1/start"},
		{"it gets its names", movingHealthy, "/networks/net1/disconnect", "/networks/net1/connect"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				engine := newFakeInSwarm(t, c.container)
				var attached atomic.Bool
				proceed := make(chan struct{})
				engine.Handle("POST", c.slowRequest, func(http.ResponseWriter, *http.Request) {
					<-proceed
					attached.Store(true)
				})
				engine.Handle("GET", "/containers/json", func(w http.ResponseWriter, _ *http.Request) {
					list := `[]`
					if attached.Load() {
						list = `[{"Id":"c1","Labels":{"skep.task":"t1"},"NetworkSettings":{"Networks":{"town":{}}}}]`
					}
					_, _ = io.WriteString(w, list)
				})
				e := run(t, engine)
				var calls sync.WaitGroup
				calls.Go(func() { startMoving(t, e) })
				synctest.Wait()
				calls.Go(func() { tellEngineToLeave(t, e) })
				synctest.Wait()
				close(proceed)
				calls.Wait()
				engine.wantRequests(t, c.firstRequest, "/networks/net1/disconnect", "/swarm/leave")
			})
		})
	}
}

// Networks move until the last engine has left. A container cannot start in a network that its engine has lost.
func TestStart_staysOutOfTheNetworksOfAnEngineThatWasToldToLeave(t *testing.T) {
	for _, c := range []struct {
		name, engineNodeID string
		want               []string
	}{
		{"it is leaving", "engine1", []string{"/swarm/leave", "/containers/c1/start"}},
		{"it has left", "", []string{"/swarm/leave", "/containers/c1/start"}},
		{"it has joined again", "engine2", []string{
			"/swarm/leave",
			`/networks/net1/connect {"Container":"c1","EndpointConfig":{"IPAMConfig":null,"Links":null,` +
				`"Aliases":["shop","tasks.shop","tasks.web","web","web.3.t1"]`,
			"/containers/c1/start",
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				engine := newFakeInSwarm(t, movingCreated)
				e := run(t, engine)
				tellEngineToLeave(t, e)
				engine.replies("GET", "/info", `{"Swarm":{"NodeID":"`+c.engineNodeID+`"}}`)
				startMoving(t, e)
				engine.wantRequests(t, c.want...)
			})
		})
	}
}

// newFakeInSwarm returns an engine that is the node engine1, and has its own part of movingNetwork.
func newFakeInSwarm(t *testing.T, container string) *fake {
	t.Helper()
	engine := newFake(t)
	engine.replies("GET", "/info", `{"Swarm":{"NodeID":"engine1","LocalNodeState":"active"}}`)
	engine.replies("GET", "/networks", `[{"Name":"town","Id":"net1","Scope":"swarm"}]`)
	engine.replies("GET", "/containers/{id}/json", container)
	engine.replies("POST", "/{any:.*}", "")
	return engine
}

func startMoving(t *testing.T, e *docker.Executor) {
	t.Helper()
	given := task("t1", &swarmv1.ContainerSpec{Image: "app:1"})
	given.Networks = []*swarmv1.NetworkAttachment{{Network: movingNetwork(), Aliases: []string{"shop"}}}
	if _, err := e.Start(t.Context(), given); err != nil {
		t.Error(err)
	}
}

func tellEngineToLeave(t *testing.T, e *docker.Executor) {
	t.Helper()
	labels := map[string]string{skeplabel.EngineLeaves: "engine1"}
	node := &swarmv1.Node{Id: "n1", Spec: &swarmv1.NodeSpec{Annotations: &swarmv1.Annotations{Labels: labels}}}
	if err := e.Configure(t.Context(), node); err != nil {
		t.Error(err)
	}
}
