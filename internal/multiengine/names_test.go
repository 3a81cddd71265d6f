package multiengine_test

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/containers"
	"github.com/skep/skep/internal/multiengine/events"
	"github.com/skep/skep/internal/testing/enginetest"
)

type networkEntry struct {
	ID         string `json:"Id"`
	Name       string
	Node       any
	Containers map[string]any
}

func inspectNetwork(t *testing.T, c *multiengine.Cluster, ref string) networkEntry {
	t.Helper()
	body, err := c.Networks.InspectNetwork(t.Context(), ref, nil, apiversion.Base)
	if err != nil {
		t.Fatalf("%s: %v", ref, err)
	}
	return clustertest.Decode[networkEntry](t, body)
}

func TestNames_containersListTheirBareNameFirst(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{Name: "n1"})
	clustertest.ServeRaw(e, clustertest.RawContainer{`{"Id":"c1","Names":["/other/alias","/web"]}`, `{"Name":"/web","State":{"Running":true}}`})
	for nodeNames, want := range map[bool]string{
		false: `"Names":["/web","/n1/web","/other/alias"]`,
		true:  `"Names":["/n1/web","/n1/other/alias"]`,
	} {
		c := enginetest.Cluster(t, multiengine.Config{NodeNames: nodeNames}, e)
		for _, filter := range []string{"name=^/web$", "name=n1/web", "node=n1"} {
			body, err := clustertest.ListJSON(c, containers.ListOptions{Filters: apifilter.New(filter)})
			if err != nil || !strings.Contains(string(body), want) {
				t.Errorf("%s: got %s, %v\nwant %s", filter, body, err, want)
			}
		}
	}
}

func TestNames_networksKeepTheirName(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	for _, e := range engines {
		e.AddNetwork(enginetest.Network{Name: "bridge"})
		e.AddNetwork(enginetest.Network{Name: "docker_gwbridge"})
	}
	engines[0].AddNetwork(enginetest.Network{Name: "twice"})
	engines[1].AddNetwork(enginetest.Network{Name: "twice"})
	engines[2].AddNetwork(enginetest.Network{Name: "once"})
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	for _, test := range []struct {
		name    string
		filters []string
		want    []string
	}{
		{"what every engine has is there once", nil, []string{"bridge", "docker_gwbridge", "once", "twice", "twice"}},
		{"by node", []string{"node=n2"}, []string{"bridge", "docker_gwbridge", "twice"}},
		{"by name", []string{"name=once"}, []string{"once"}},
		{"by NODE/name, which is then used", []string{"name=n2/twice"}, []string{"n2/twice"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			if diff := cmp.Diff(test.want, clustertest.ListNetworks(t, c, test.filters...)); diff != "" {
				t.Errorf("(-want +got)\n%s", diff)
			}
		})
	}
	if got := inspectNetwork(t, c, "once"); got.Name != "once" || got.Node != nil {
		t.Errorf("inspect once: %+v", got)
	}
	if got := inspectNetwork(t, c, "n2/twice"); got.Name != "n2/twice" || got.Node != nil {
		t.Errorf("inspect n2/twice: %+v", got)
	}
}

// Clients look up the network of a container or an event by its ID.
func TestNames_aBuiltInNetworkHasOneIDEverywhere(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	for i, e := range engines {
		id := e.AddNetwork(enginetest.Network{Name: "bridge"})
		on := map[string]any{"bridge": map[string]string{"NetworkID": id, "EndpointID": "e1"}}
		web := enginetest.Container{ID: clustertest.ID(string('a' + rune(i))), Name: "on-" + e.Name(), Running: true, Networks: on}
		e.AddContainer(web)
		e.Handle("GET", "/networks/bridge", clustertest.Respond(`{"Id":"`+id+`","Name":"bridge","Containers":{"`+web.ID+`":{"EndpointID":"`+e.Name()+`"}}}`))
	}
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	list, err := c.Networks.ListNetworks(t.Context(), apifilter.New("name=bridge"))
	if err != nil {
		t.Fatal(err)
	}
	networks := clustertest.Decode[[]networkEntry](t, list)
	if len(networks) != 1 || len(networks[0].ID) != 64 {
		t.Fatalf("listed are %+v", networks)
	}
	id := networks[0].ID
	for _, ref := range []string{"bridge", id, id[:12], id[:5]} {
		if got := inspectNetwork(t, c, ref); got.ID != id || got.Name != "bridge" || len(got.Containers) != 2 {
			t.Errorf("inspect %s: %+v", ref, got)
		}
	}
	type container struct {
		ID              string `json:"Id"`
		NetworkSettings struct {
			Networks map[string]struct{ NetworkID string }
		}
	}
	body, err := clustertest.ListJSON(c, containers.ListOptions{Filters: apifilter.New("network=" + id)})
	if err != nil {
		t.Fatal(err)
	}
	listed := clustertest.Decode[[]container](t, body)
	if len(listed) != 2 {
		t.Errorf("on the network are %s", body)
	}
	for _, one := range listed {
		shown, err := c.Containers.Inspect(t.Context(), one.ID, nil, apiversion.Base)
		if err != nil {
			t.Fatal(err)
		}
		for where, got := range map[string]container{"list": one, "inspect": clustertest.Decode[container](t, shown)} {
			if got := got.NetworkSettings.Networks["bridge"].NetworkID; got != id {
				t.Errorf("%s: container %s is on the network %q", where, one.ID, got)
			}
		}
	}
	l := clustertest.Listen(t, c, events.Options{Filters: apifilter.New("network=" + id)})
	engines[1].Emit("network", "connect", strings.Repeat("9", 64), map[string]string{"name": "bridge"})
	if ev := <-l.Got; ev.Actor.ID != id {
		t.Errorf("event about %s", ev.Actor.ID)
	}
	l.Stop()
}

func TestNames_volumesAreListedOnce(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	for i, e := range engines {
		v := enginetest.Volume{Name: "data"}
		if i == 1 {
			v.Labels = map[string]string{"a": "b"}
		}
		e.AddVolume(v)
		e.AddVolume(enginetest.Volume{Name: "shared", Driver: "netapp", Scope: "global"})
	}
	engines[2].AddVolume(enginetest.Volume{Name: "only"})
	engines[2].AddContainer(enginetest.Container{Name: "web", Mounts: []map[string]any{{"Type": "volume", "Name": "data"}}})
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	for _, test := range []struct {
		name    string
		filters []string
		want    []string
	}{
		{"all", nil, []string{"data", "only", "shared"}},
		{"by node", []string{"node=n1"}, []string{"data", "shared"}},
		{"by NODE/name, which is then used", []string{"name=n2/data"}, []string{"n2/data"}},
		{"unused, of which none may be in use anywhere", []string{"dangling=true"}, []string{"only", "shared"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			if diff := cmp.Diff(test.want, clustertest.ListVolumes(t, c, test.filters...)); diff != "" {
				t.Errorf("(-want +got)\n%s", diff)
			}
		})
	}
	body, err := c.Volumes.ListVolumes(t.Context(), apifilter.New("name=data"))
	if err != nil || !strings.Contains(string(body), `"a":"b"`) {
		t.Errorf("of copies the one that was created must speak, not those made by the way: %s, %v", body, err)
	}
}

func TestNames_inPruneResponsesAndDiskUsage(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	for _, e := range engines {
		e.AddVolume(enginetest.Volume{Name: "v"})
		e.AddNetwork(enginetest.Network{Name: "net"})
		e.Handle("GET", "/system/df", clustertest.Respond(`{"Containers":[{"Id":"a","Names":["/db/alias","/web"]}],"Volumes":[{"Name":"data","Driver":"local"}]}`))
	}
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	usage, err := c.Reporter.DiskUsage(t.Context(), nil, apiversion.Base)
	if err != nil {
		t.Fatal(err)
	}
	want := `{"Containers":[{"Id":"a","Names":["/web","/n1/web","/db/alias"]},{"Id":"a","Names":["/web","/n2/web","/db/alias"]}],
		"Volumes":[{"Name":"data","Driver":"local","Node":{"ID":"ID-n1","Name":"n1"}},{"Name":"data","Driver":"local","Node":{"ID":"ID-n2","Name":"n2"}}]}`
	if diff := cmp.Diff(clustertest.Decode[any](t, []byte(want)), clustertest.Decode[any](t, usage)); diff != "" {
		t.Errorf("(-want +got)\n%s", diff)
	}
	volumes, err := c.Volumes.PruneVolumes(t.Context(), apifilter.Args{}, apiversion.Version{Major: 1, Minor: 41})
	if want := `{"SpaceReclaimed":200,"VolumesDeleted":["v"]}`; err != nil || string(volumes) != want {
		t.Errorf("got %s, %v\nwant %s", volumes, err, want)
	}
	networks, err := c.Networks.PruneNetworks(t.Context(), apifilter.Args{})
	if want := `{"NetworksDeleted":["net"]}`; err != nil || string(networks) != want {
		t.Errorf("got %s, %v\nwant %s", networks, err, want)
	}
}

// The engine must get the network's name, because its own ID of the network is a different one.
func TestNames_acceptTheIDOfABuiltInNetwork(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	for _, e := range engines {
		e.AddNetwork(enginetest.Network{Name: "bridge"})
	}
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	id := inspectNetwork(t, c, "bridge").ID
	var sent []string
	for _, e := range engines {
		e.Handle("POST", "/containers/create", func(w http.ResponseWriter, r *http.Request) {
			var body struct{ HostConfig struct{ NetworkMode string } }
			_ = json.NewDecoder(r.Body).Decode(&body)
			sent = append(sent, body.HostConfig.NetworkMode)
			w.WriteHeader(http.StatusTeapot)
		})
	}
	_, _ = clustertest.Create(t.Context(), c, "web", `{"Image":"busybox","HostConfig":{"NetworkMode":"`+id[:12]+`"}}`)
	if !slices.Equal(sent, []string{"bridge"}) {
		t.Errorf("engines got the network modes %q", sent)
	}
}

// Each node of a swarm has its own part of a swarm network; clients see the swarm's network.
func TestNames_containersAreOnTheSwarmsNetwork(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	const id = "vjb7nsezhm2h0y0mtqk4ye7lo"
	for i, e := range engines {
		own := e.AddNetwork(enginetest.Network{Name: "wide", Labels: map[string]string{"skep.network": id}})
		e.AddContainer(enginetest.Container{ID: clustertest.ID(string('a' + rune(i))), Name: "on-" + e.Name(), Running: true, Networks: map[string]any{
			"wide": map[string]string{"NetworkID": own, "EndpointID": "e1"},
		}})
	}
	c := enginetest.Cluster(t, multiengine.Config{Swarm: &clustertest.Swarm{Networks: map[string]string{id: "wide"}}}, engines...)
	body, err := clustertest.ListJSON(c, containers.ListOptions{Filters: apifilter.New("network=" + id)})
	if err != nil || strings.Count(string(body), `"NetworkID":"`+id+`"`) != 2 || !json.Valid(body) {
		t.Errorf("listed are %s, %v", body, err)
	}
}
