package docker_test

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// movingNetwork returns a network whose tasks move from engines to skep.
func movingNetwork() *swarmv1.Network {
	return &swarmv1.Network{
		Id: "net1", Spec: &swarmv1.NetworkSpec{Annotations: &swarmv1.Annotations{Name: "town"}},
		DriverState: &swarmv1.Driver{Name: "overlay", Options: map[string]string{
			extension.OptionCarrier: extension.CarrierBoth, extension.OptionSubnet: "10.0.7.0/24",
		}},
	}
}

// replies makes the engine answer requests with JSON.
func (f *fake) replies(method, path, body string) {
	f.Handle(method, path, func(w http.ResponseWriter, r *http.Request) {
		text, _ := io.ReadAll(r.Body)
		f.mu.Lock()
		defer f.mu.Unlock()
		if method == http.MethodPost {
			f.requests = append(f.requests, request{r.URL.Path, text})
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, body)
	})
}

// wantRequests compares the beginnings of the recorded requests.
func (f *fake) wantRequests(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	for _, r := range f.asked() {
		got = append(got, strings.TrimSpace(r.request+" "+string(r.body)))
	}
	if !slices.EqualFunc(got, want, strings.HasPrefix) {
		t.Errorf("requests:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// Engines resolve names as soon as a container runs. Tasks there must not find one that is not healthy.
func TestStart_namesATaskAmongEnginesWhenItIsHealthy(t *testing.T) {
	const container = `{"Id":"c1","Name":"/web.3.t1","Config":{"Labels":{"skep.task":"t1"},"Healthcheck":{"Test":["CMD","x"]}},
		"State":{"Status":"running","Running":true,"Health":{"Status":"healthy"}},
		"NetworkSettings":{"Networks":{"town":{"IPAddress":"10.0.1.9","Aliases":ALIASES}}}}`
	for aliases, want := range map[string][]string{
		`["c1"]`: {
			`/networks/net1/disconnect {"Container":"c1"`,
			`/networks/net1/connect {"Container":"c1","EndpointConfig":{"IPAMConfig":{"IPv4Address":"10.0.1.9"},"Links":null,"Aliases":["tasks.web","web","web.3.t1"]`,
		},
		`["c1","web"]`: nil, // by an earlier agent
	} {
		engine := newFake(t)
		engine.replies("GET", "/containers/{id}/json", strings.Replace(container, "ALIASES", aliases, 1))
		engine.replies("POST", "/networks/{id}/{do}", "")
		given := task("t1", &swarmv1.ContainerSpec{Image: "app:1"})
		given.Networks = []*swarmv1.NetworkAttachment{{Network: movingNetwork(), Addresses: []string{"10.0.7.5/24"}}}
		if _, err := run(t, engine).Start(t.Context(), given); err != nil {
			t.Fatal(err)
		}
		engine.wantRequests(t, want...)
	}
}

// When all tasks have moved, containers stay, and must not keep the engine's networks.
func TestConfigure_hasTheEngineLeaveItsSwarm(t *testing.T) {
	for _, c := range []struct {
		name, label string
		want        []string
	}{
		{"its node", "engine1", []string{
			`/networks/net1/disconnect {"Container":"c1"`,
			`/networks/town.skep/connect {"Container":"mine","EndpointConfig":{"IPAMConfig":null,"Links":null,"Aliases":["db"]`,
			`/networks/net1/disconnect {"Container":"mine"`,
			"/swarm/leave",
		}},
		{"a former node", "engine0", nil},
		{"no node", "", nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			engine := newFake(t)
			engine.replies("GET", "/info", `{"Swarm":{"NodeID":"engine1","LocalNodeState":"active"}}`)
			engine.replies("GET", "/containers/json", `[
				{"Id":"c1","Labels":{"skep.task":"t1"},"NetworkSettings":{"Networks":{"town":{},"town.skep":{}}}},
				{"Id":"c2","Labels":{"skep.task":"t2"},"NetworkSettings":{"Networks":{"town.skep":{}}}},
				{"Id":"mine","NetworkSettings":{"Networks":{"town":{}}}}]`)
			engine.replies("GET", "/containers/mine/json", `{"NetworkSettings":{"Networks":{"town":{"Aliases":["db"]}}}}`)
			engine.replies("GET", "/networks", `[{"Name":"town","Id":"net1","Scope":"swarm"},{"Name":"town.skep","Id":"x","Scope":"local","Labels":{"skep.network":"net1"}}]`)
			engine.replies("POST", "/{any:.*}", "")
			node := &swarmv1.Node{Id: "n1", Spec: &swarmv1.NodeSpec{Annotations: &swarmv1.Annotations{Labels: map[string]string{skeplabel.EngineLeaves: c.label}}}}
			if err := run(t, engine).Configure(t.Context(), node); err != nil {
				t.Fatal(err)
			}
			engine.wantRequests(t, c.want...)
		})
	}
}

// An engine that has left the swarm does not remove its networks any more, and users cannot either.
func TestConfigure_waitsUntilTheEngineHasRemovedItsNetworks(t *testing.T) {
	engine := newFake(t)
	engine.replies("GET", "/info", `{"Swarm":{"NodeID":"engine1","LocalNodeState":"active"}}`)
	engine.replies("GET", "/containers/json", `[]`)
	engine.replies("POST", "/swarm/leave", "")
	const listsWithNetwork = 3
	var lists atomic.Int32
	engine.Handle("GET", "/networks", func(w http.ResponseWriter, _ *http.Request) {
		networks := `{"Name":"ingress","Scope":"swarm","Driver":"overlay","Ingress":true}`
		if lists.Add(1) <= listsWithNetwork {
			networks += `,{"Name":"town","Scope":"swarm","Driver":"overlay"}`
		}
		_, _ = io.WriteString(w, "["+networks+"]")
	})
	labels := map[string]string{skeplabel.EngineLeaves: "engine1"}
	node := &swarmv1.Node{Id: "n1", Spec: &swarmv1.NodeSpec{Annotations: &swarmv1.Annotations{Labels: labels}}}
	if err := run(t, engine).Configure(t.Context(), node); err != nil {
		t.Fatal(err)
	}
	engine.wantRequests(t, "/swarm/leave")
	if n := lists.Load(); n != listsWithNetwork+1 {
		t.Errorf("the networks were listed %d times, want %d", n, listsWithNetwork+1)
	}
}

// An engine may keep its own part of a network when it has left the swarm, and skep's then has another name.
func TestProvide_saysUnderWhichNameTheEngineHasANetwork(t *testing.T) {
	engine := newFake(t)
	engine.replies("GET", "/networks", `[{"Name":"town.skep","Id":"x","Labels":{"skep.network":"net1"}}]`)
	find := func(context.Context, string) (*swarmv1.Network, error) {
		n := movingNetwork()
		n.DriverState.Options[extension.OptionCarrier] = extension.CarrierSkep
		return n, nil
	}
	_, err := run(t, engine).Provide(t.Context(), "town", find)
	if !errdefs.IsConflict(err) || !strings.Contains(err.Error(), "network town has the name town.skep on this node") {
		t.Errorf("got %v", err)
	}
}
