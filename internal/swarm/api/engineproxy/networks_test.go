package engineproxy_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/swarm/manager/allocator"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/node"
)

// networkEngine is a fake engine with networks. If ov1 is not empty, one of them implements
// the swarm network with that ID.
type networkEngine struct {
	mu      sync.Mutex // guards the fields below
	ov1     string
	removed []string
	pruned  string // the filters of the last prune request
}

func (e *networkEngine) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	e.mu.Lock()
	defer e.mu.Unlock()
	_, path, _ := apiversion.CutPath(r.URL.Path)
	networks := map[string]string{"bridge": `{"Name":"bridge","Id":"b","Unknown":1}`}
	if e.ov1 != "" {
		networks["ov1"] = `{"Name":"ov1","Id":"local","Driver":"bridge","Labels":{"skep.network":"` + e.ov1 + `"},"Containers":{"c1":{"Name":"web.1.x","New":1.0}}}`
	}
	name := strings.TrimPrefix(path, "/networks/")
	switch {
	case r.Method == http.MethodGet && path == "/networks":
		all := []string{networks["bridge"]}
		if n := networks["ov1"]; n != "" {
			all = append(all, n)
		}
		fmt.Fprintf(w, "[%s]", strings.Join(all, ","))
	case strings.HasPrefix(name, "lost"):
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprint(w, `{"message":"the network is on node n2, which does not answer"}`)
	case r.Method == http.MethodGet && networks[name] != "":
		fmt.Fprint(w, networks[name])
	case r.Method == http.MethodDelete && networks[name] != "":
		e.removed = append(e.removed, name)
		w.WriteHeader(http.StatusNoContent)
	case path == "/networks/create":
		body, _ := io.ReadAll(r.Body)
		w.WriteHeader(http.StatusCreated)
		_, _ = w.Write(body)
	case path == "/networks/prune":
		e.pruned = r.URL.Query().Get("filters")
		fmt.Fprint(w, `{"NetworksDeleted":["mine"]}`)
	default:
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, `{"message":"the engine has not found it"}`)
	}
}

// setSwarmNetwork gives the engine a network that implements the swarm network ov1.
func (e *networkEngine) setSwarmNetwork(id string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.ov1 = id
}

// openWithNetworks starts a manager that assigns subnets to networks.
func openWithNetworks(t *testing.T) (*testProxy, *networkEngine) {
	t.Helper()
	e := &networkEngine{}
	s := open(t, e.ServeHTTP)
	s.initSwarm()
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- allocator.New(allocator.Config{Store: s.node.Store}).Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return s, e
}

// create creates a network, waits until it is allocated, and returns its ID.
func (s *testProxy) create(body string) string {
	s.t.Helper()
	var made struct{ ID string }
	if status, text := s.call("POST", "/networks/create", body); status != 201 || json.Unmarshal([]byte(text), &made) != nil {
		s.t.Fatalf("%s: %d %s", body, status, text)
	}
	_, watch := s.node.Store.Watch(store.KindNetwork)
	for s.node.Store.View().Networks.Get(made.ID).GetDriverState() == nil {
		if _, err := watch.Next(s.t.Context()); err != nil {
			s.t.Fatal(err)
		}
	}
	return made.ID
}

func (s *testProxy) wants(method, path, body string, status int, sentence string) {
	s.t.Helper()
	if got, text := s.call(method, path, body); got != status || !strings.Contains(text, sentence) {
		s.t.Errorf("%s %s %s: got %d %s, want %d %s", method, path, body, got, text, status, sentence)
	}
}

func filter(pairs string) string { return "?filters=" + url.QueryEscape(pairs) }

func TestNetworks_listsSwarmAndEngineNetworks(t *testing.T) {
	e := &networkEngine{}
	s := open(t, e.ServeHTTP)
	s.wants("GET", "/networks", "", 200, `[{"Name":"bridge","Id":"b","Unknown":1}]`)
	s, e = openWithNetworks(t)
	id := s.create(`{"Name":"ov1","Driver":"overlay","Labels":{"a":"b"}}`)
	e.setSwarmNetwork(id)
	for query, want := range map[string]string{
		"":                               "bridge ingress ov1",
		filter(`{"name":["ov"]}`):        "bridge ov1", // the engine filters its own networks
		filter(`{"label":["a=b"]}`):      "bridge ov1",
		filter(`{"scope":["swarm"]}`):    "bridge ingress ov1",
		filter(`{"driver":["bridge"]}`):  "bridge",
		filter(`{"dangling":["true"]}`):  "bridge ov1",
		filter(`{"dangling":["false"]}`): "bridge ingress",
	} {
		_, text := s.call("GET", "/v1.41/networks"+query, "")
		var all []struct{ Name, Scope, Driver string }
		if err := json.Unmarshal([]byte(text), &all); err != nil {
			t.Fatalf("%v in %s", err, text)
		}
		var names []string
		for _, n := range all {
			names = append(names, n.Name)
			if n.Name == "ov1" && (n.Scope != "swarm" || n.Driver != "overlay") {
				t.Errorf("the list has the engine's local copy of a swarm network: %s", text)
			}
		}
		slices.Sort(names)
		if got := strings.Join(names, " "); got != want {
			t.Errorf("%s: got %s, want %s", query, got, want)
		}
	}
}

// A real manager would make the call wait for a leader.
func TestNetworks_doesNotAskAManagerWithoutAQuorumForTheList(t *testing.T) {
	s, _ := openWithNetworks(t)
	s.node.LoseQuorum()
	s.wants("GET", "/networks", "", 200, `[{"Name":"bridge","Id":"b","Unknown":1}]`)
}

func TestNetworks_ofTheSwarmKeepTheirNames(t *testing.T) {
	s, _ := openWithNetworks(t)
	s.create(`{"Name":"ov2","Driver":"overlay"}`)
	s.wants("POST", "/networks/create", `{"Name":"n3/ov2"}`, 409, "")
	s.node.LoseQuorum()
	s.wants("POST", "/networks/create", `{"Name":"ov2"}`, 409, "")
	s.wants("POST", "/networks/create", `{"Name":"ov"}`, 201, "")
}

func TestNetworks_areNotPrunedWithoutAQuorum(t *testing.T) {
	s, e := openWithNetworks(t)
	s.node.LoseQuorum()
	s.wants("POST", "/networks/prune", "", 503, "")
	if e.pruned != "" {
		t.Error("the engine's networks were pruned")
	}
}

func TestNetworks_pruneNamesWhatItHasRemovedIfTheSwarmFails(t *testing.T) {
	s, _ := openWithNetworks(t)
	s.node.Set(s.node.Local(), errors.New("no answer"))
	const want = `{"message":"removed the networks [\"mine\"], but not all unused ones of the swarm: no answer"}`
	s.wants("POST", "/networks/prune", "", 500, want)
}

func TestNetworks_findsSwarmAndEngineNetworks(t *testing.T) {
	s, e := openWithNetworks(t)
	id := s.create(`{"Name":"ov1","Driver":"overlay","Attachable":true,"IPAM":{"Config":[{"Subnet":"10.7.0.0/24","AuxiliaryAddresses":{"router":"10.7.0.9"}}]}}`)
	const subnet = `"Config":[{"Subnet":"10.7.0.0/24","Gateway":"10.7.0.1","AuxiliaryAddresses":{"router":"10.7.0.9"}}]`
	s.wants("GET", "/networks/ov1", "", 200, `"Containers":null`)
	e.setSwarmNetwork(id)
	for _, ref := range []string{"ov1", id, id[:6], "ov1?scope=swarm", id + "?scope=swarm"} {
		s.wants("GET", "/networks/"+ref, "", 200, subnet)
		s.wants("GET", "/v1.41/networks/"+ref, "", 200, `"Containers":{"c1":{"Name":"web.1.x","New":1.0}}`)
	}
	s.wants("GET", "/networks/bridge", "", 200, `{"Name":"bridge","Id":"b","Unknown":1}`)
	s.wants("GET", "/networks/host?scope=swarm", "", 200, `"Name":"host"`) // docker service create --network host sends this
	s.wants("GET", "/v1.52/networks/ov1", "", 200, `"10.7.0.0/24":{"IPsInUse":4,"DynamicIPsAvailable":252}`)
	s.wants("GET", "/networks/ov1?scope=local", "", 404, `network ov1 not found`)
	s.wants("GET", "/networks/nope?scope=swarm", "", 404, `network nope not found`)
	s.wants("GET", "/networks/nope", "", 404, `the engine has not found it`)
}

func TestNetworks_verboseShowsServicesAndTasks(t *testing.T) {
	s, _ := openWithNetworks(t)
	id := s.create(`{"Name":"ov1","Driver":"overlay"}`)
	s.wants("POST", "/services/create", `{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"busybox"},"Networks":[{"Target":"ov1"}]},"EndpointSpec":{"Ports":[{"TargetPort":80,"PublishedPort":8080}]}}`, 201, "")
	_, watch := s.node.Store.Watch(store.KindService)
	for len(s.node.Store.View().Services.ByName("web").GetEndpoint().GetVirtualIps()) == 0 {
		if _, err := watch.Next(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	s.wants("GET", "/networks/ov1?verbose=true", "", 200, `"Services":{"web":{"VIP":"10.0.0.2","Ports":[],"LocalLBIndex":0,"Tasks":[]}}`)
	s.wants("GET", "/networks/ingress?verbose=true", "", 200, `"Ports":["Target: 80, Publish: 8080"]`)
	service := s.node.Store.View().Services.ByName("web").GetId()
	s.wants("DELETE", "/networks/ov1", "", 400, "rpc error: code = FailedPrecondition desc = network "+id+" is in use by service "+service)
	s.wants("DELETE", "/networks/ingress", "", 400, "ingress network cannot be removed because service "+service+" depends on it")
	s.wants("DELETE", "/services/web", "", 200, "")
	s.wants("DELETE", "/networks/ov1", "", 204, "")
	s.wants("DELETE", "/networks/ingress", "", 204, "")
	s.wants("DELETE", "/networks/ingress", "", 404, "the engine has not found it")
	s.create(`{"Name":"mesh","Driver":"overlay","Ingress":true,"IPAM":{"Config":[{"Subnet":"10.11.0.0/16"}]},"Options":{"com.docker.network.driver.mtu":"1200"}}`)
	s.wants("GET", "/networks/mesh", "", 200, `"Ingress":true`)
}

func TestNetworks_returnsDockersErrors(t *testing.T) {
	s, _ := openWithNetworks(t)
	s.create(`{"Name":"ov1","Driver":"overlay","IPAM":{"Driver":"default","Options":{},"Config":[{}]}}`)
	for _, c := range []struct {
		body     string
		status   int
		sentence string
	}{
		{`{"Name":"ov1","Driver":"overlay"}`, 409, `{"message":"network with name ov1 already exists"}`},
		{`{"Name":"ov1","Driver":"bridge"}`, 409, `{"message":"network with name ov1 already exists"}`},
		{`{"Name":"host","Driver":"overlay"}`, 403, `{"message":"host is a pre-defined network and cannot be created"}`},
		{`{"Name":"second","Driver":"overlay","Ingress":true}`, 409, "is already present"},
		{`{"Name":"x","Driver":"overlay","IPAM":{"Config":[{"Subnet":"10.0.0.0/25"}]}}`, 400, "subnet 10.0.0.0/25 overlaps 10.0.0.0/24 of network ov1: choose another one"},
		{`{"Name":"x","Driver":"overlay","IPAM":{"Config":[{"Subnet":"ten"}]}}`, 400, "invalid subnet ten"},
		{`{"Name":"x","Driver":"weave","Scope":"swarm"}`, 501, "network driver weave is not for networks of a swarm"},
		{`{"Name":"x","Driver":"overlay","ConfigOnly":true}`, 400, "only holds a configuration"},
		{`{"Name":"x","Driver":"overlay","ConfigFrom":{"Network":"c"}}`, 400, "create it without --config-from"},
		{`{"Name":"x","Driver":"ipvlan","Scope":"swarm","ConfigFrom":{"Network":"n1/c"}}`, 400, "give the name alone"},
		{`{"Name":"x","Driver":"ipvlan","Scope":"swarm","ConfigFrom":{"Network":"c"},"EnableIPv6":true}`,
			400, "set them in c"},
		{`{"Name":"x","Driver":"macvlan","Scope":"swarm","Options":{"parent":"eth0"}}`, 400, "--config-from"},
		{`{"Name":"x","Driver":"ipvlan","Scope":"swarm","Options":{"parent":"eth0"}}`, 400, "the same addresses"},
		{`{"Name":"x","Driver":"bridge","Scope":"swarm","IPAM":{"Config":[{"Subnet":"10.7.0.0/24"}]}}`,
			400, "would ignore the subnet 10.7.0.0/24"},
		{`{"Name":7,"Driver":"overlay"}`, 201, `{"Name":7`}, // the engine returns the error
	} {
		s.wants("POST", "/networks/create", c.body, c.status, c.sentence)
	}
}

func TestNetworks_createsLocalNetworksInEngine(t *testing.T) {
	e := &networkEngine{}
	s := open(t, e.ServeHTTP)
	const bridge, overlay = `{"Name":"x", "Driver":"bridge","New":1.0}`, `{"Name":"x","Driver":"overlay"}`
	s.wants("POST", "/networks/create", bridge, 201, bridge)
	s.wants("POST", "/networks/create", overlay, 201, overlay) // the engine knows the reason
	s.initSwarm()
	s.wants("POST", "/networks/create", bridge, 201, bridge)
	s.node.Set(node.Local{State: node.Active}, nil)
	s.wants("POST", "/networks/create", overlay, 503, "This node is not a swarm manager.")
	s.wants("GET", "/networks/bridge", "", 200, `"Unknown":1`)
}

func TestNetworks_removesFromSwarmOrEngine(t *testing.T) {
	s, e := openWithNetworks(t)
	e.setSwarmNetwork(s.create(`{"Name":"ov1","Driver":"overlay"}`))
	s.wants("DELETE", "/networks/ov1", "", 204, "")
	s.wants("DELETE", "/networks/bridge", "", 204, "")
	if s.node.Store.View().Networks.ByName("ov1") != nil || !slices.Equal(e.removed, []string{"bridge"}) {
		t.Errorf("networks removed on the engine: got %v, want [bridge]", e.removed)
	}
}

func TestNetworks_prunesUnused(t *testing.T) {
	s, e := openWithNetworks(t)
	s.create(`{"Name":"unused","Driver":"overlay"}`)
	s.create(`{"Name":"kept","Driver":"overlay","Labels":{"keep":""}}`)
	s.create(`{"Name":"used","Driver":"overlay"}`)
	s.wants("POST", "/services/create", `{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"busybox"},"Networks":[{"Target":"used"}]}}`, 201, "")
	s.wants("POST", "/networks/prune"+filter(`{"until":["1h"]}`), "", 200, `{"NetworksDeleted":["mine"]}`)
	if e.pruned != `{"label!":{"skep.network":true},"until":{"1h":true}}` {
		t.Errorf("the engine got the filters %s", e.pruned)
	}
	s.wants("POST", "/networks/prune"+filter(`{"label!":["keep"]}`), "", 200, `{"NetworksDeleted":["unused","mine"]}`)
	s.wants("POST", "/networks/prune", "", 200, `{"NetworksDeleted":["kept","mine"]}`)
	if s.node.Store.View().Networks.ByName("ingress") == nil {
		t.Error("the ingress network was pruned")
	}
}

func TestConnect_translatesTheIDOfASwarmNetwork(t *testing.T) {
	const id = "gwn3ss29xwq5jy5qxpttvuxh0"
	s := open(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path != "/networks":
			fmt.Fprint(w, r.URL.Path)
		case strings.Contains(r.URL.Query().Get("filters"), "skep.network="+id):
			fmt.Fprint(w, `[{"Id":"local"}]`)
		default:
			fmt.Fprint(w, `[]`)
		}
	})
	s.wants("POST", "/v1.41/networks/"+id+"/connect", "{}", 200, "/v1.41/networks/local/connect")
	s.wants("POST", "/networks/"+id+"/disconnect", "{}", 200, "/networks/local/disconnect")
	other := "/networks/" + strings.Repeat("n", len(id)) + "/connect"
	s.wants("POST", other, "{}", 200, other)
}

func TestNetworks_ofTheSwarmNeedNoAnswerFromALostNode(t *testing.T) {
	s, _ := openWithNetworks(t)
	s.create(`{"Name":"lost1","Driver":"overlay"}`)
	s.wants("GET", "/networks/lost1", "", 200, "")
	s.wants("DELETE", "/networks/lost1", "", 204, "")
	if s.node.Store.View().Networks.ByName("lost1") != nil {
		t.Error("the swarm still has the network")
	}
	s.wants("DELETE", "/networks/lost2", "", 503, "")
}
