package networks_test

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestCreateNetwork_isListedImmediatelyAndForwardsTheBody(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	var sent []byte
	engines[1].Handle("POST", "/networks/create", func(w http.ResponseWriter, r *http.Request) {
		var body json.RawMessage
		_ = json.NewDecoder(r.Body).Decode(&body)
		sent = body
		id := engines[1].AddNetwork(enginetest.Network{Name: "net"})
		w.WriteHeader(http.StatusCreated)
		_, _ = w.Write([]byte(`{"Id":"` + id + `","Warning":"careful","New":1}`))
	})
	c := enginetest.Cluster(t, multiengine.Config{NodeNames: true}, engines...)
	answer, err := c.Networks.CreateNetwork(t.Context(), []byte(`{"Name":"n2/net","CheckDuplicate":true,"Options":{"b":"1","a":"2"},"New":[1.0]}`), apiversion.Max)
	if err != nil || !strings.Contains(string(answer), `"Warning":"careful","New":1`) {
		t.Errorf("answer %s, %v", answer, err)
	}
	if want := `{"Name":"net","CheckDuplicate":true,"Options":{"b":"1","a":"2"},"New":[1.0]}`; string(sent) != want {
		t.Errorf("sent %s\nwant %s", sent, want)
	}
	if got := clustertest.ListNetworks(t, c); !slices.Equal(got, []string{"n2/net"}) {
		t.Errorf("the list shows %q", got)
	}
}

func TestCreateNetwork_namesAreUniqueInTheCluster(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	c := enginetest.Cluster(t, multiengine.Config{NodeNames: true}, engines...)
	clustertest.CreateNetwork(t, c, `{"Name":"n2/net"}`)
	for body, want := range map[string]string{
		`{"Name":"net"}`:    "network with name net already exists on node n2; give NODE/net to create one on another node, too",
		`{"Name":"n2/net"}`: "network with name net already exists",
	} {
		_, err := c.Networks.CreateNetwork(t.Context(), []byte(body), apiversion.Max)
		if !errdefs.IsConflict(err) || err.Error() != want {
			t.Errorf("%s: %v", body, err)
		}
	}
	clustertest.CreateNetwork(t, c, `{"Name":"ID-n1/net"}`)
	if got := clustertest.ListNetworks(t, c); !slices.Equal(got, []string{"n1/net", "n2/net"}) {
		t.Errorf("the list shows %q", got)
	}
	_, err := c.Networks.CreateNetwork(t.Context(), []byte(`{"Name":"n9/net"}`), apiversion.Max)
	if !errdefs.IsInvalidArgument(err) {
		t.Errorf("unknown node: %v", err)
	}
}

func TestCreateNetwork_requiresOnlyAHealthyNode(t *testing.T) {
	full := enginetest.Start(t, enginetest.Config{Name: "n1", Labels: []string{"containerslots=1"}})
	full.AddContainer(enginetest.Container{Running: true})
	policy, err := placement.NewPolicy("binpack", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	c := enginetest.Cluster(t, multiengine.Config{Policy: policy}, full)
	clustertest.CreateNetwork(t, c, `{"Name":"net"}`)

	none := enginetest.Cluster(t, multiengine.Config{})
	if _, err := none.Networks.CreateNetwork(t.Context(), []byte(`{"Name":"net"}`), apiversion.Max); err == nil {
		t.Error("no engine: no error")
	}
}

func TestCreateNetwork_returnsTheEnginesError(t *testing.T) {
	engines := enginetest.StartMany(t, 1)
	engines[0].Fail("POST", "/networks/create", http.StatusForbidden, "operation is not permitted on predefined bridge network")
	c := enginetest.Cluster(t, multiengine.Config{NodeNames: true}, engines...)
	_, err := c.Networks.CreateNetwork(t.Context(), []byte(`{"Name":"bridge"}`), apiversion.Max)
	if !errdefs.IsPermissionDenied(err) {
		t.Errorf("got %v", err)
	}
	// The name is free again after a failed create.
	engines[0].Handle("POST", "/networks/create", nil)
	clustertest.CreateNetwork(t, c, `{"Name":"net"}`)
}

func TestCreateNetwork_refreshesAllEnginesIfItSpansThem(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	engines[0].Handle("POST", "/networks/create", func(w http.ResponseWriter, _ *http.Request) {
		id := strings.Repeat("e", 64)
		for _, e := range engines {
			e.AddNetwork(enginetest.Network{ID: id, Name: "wide", Driver: "overlay", Scope: "swarm"})
		}
		w.WriteHeader(http.StatusCreated)
		_, _ = w.Write([]byte(`{"Id":"` + id + `"}`))
	})
	c := enginetest.Cluster(t, multiengine.Config{NodeNames: true}, engines...)
	clustertest.CreateNetwork(t, c, `{"Name":"n1/wide","Driver":"overlay"}`)
	if got := clustertest.ListNetworks(t, c, "node=n2"); !slices.Equal(got, []string{"wide"}) {
		t.Errorf("n2 has %q", got)
	}
}

func TestCreateNetwork_isPlacedWithItsConfigFromNetwork(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	c := enginetest.Cluster(t, multiengine.Config{NodeNames: true}, engines...)
	clustertest.CreateNetwork(t, c, `{"Name":"n3/conf","ConfigOnly":true}`)
	clustertest.CreateNetwork(t, c, `{"Name":"net","ConfigFrom":{"Network":"n3/conf"}}`)
	if got := clustertest.ListNetworks(t, c); !slices.Equal(got, []string{"n3/conf", "n3/net"}) {
		t.Errorf("the list shows %q", got)
	}
}

// Docker Compose finds its networks only by their exact name.
func TestNetworks_ofComposeKeepTheirName(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	c := enginetest.Cluster(t, multiengine.Config{NodeNames: true}, engines...)
	clustertest.CreateNetwork(t, c, `{"Name":"app_default","Labels":{"com.docker.compose.project":"app","com.docker.compose.network":"default"}}`)
	body, err := c.Networks.InspectNetwork(t.Context(), "app_default", nil, apiversion.Base)
	if err != nil {
		t.Fatal(err)
	}
	var got struct {
		Name string
		Node struct{ Name string }
	}
	if err := json.Unmarshal(body, &got); err != nil || got.Name != "app_default" || got.Node.Name == "" {
		t.Errorf("inspect: %s", body)
	}
	if got := clustertest.ListNetworks(t, c, "label=com.docker.compose.project=app"); !slices.Equal(got, []string{"app_default"}) {
		t.Errorf("list: %q", got)
	}
	other := "n1"
	if got.Node.Name == "n1" {
		other = "n2"
	}
	clustertest.CreateNetwork(t, c, `{"Name":"`+other+`/app_default"}`)
	if got := clustertest.ListNetworks(t, c); !slices.Equal(got, []string{"n1/app_default", "n2/app_default"}) {
		t.Errorf("two of one name: %q", got)
	}
}

func TestCreateNetwork_rejectsTheNameOfANetworkThatSpansNodes(t *testing.T) {
	_, c := threeNetworks(t)
	_, err := c.Networks.CreateNetwork(t.Context(), []byte(`{"Name":"n3/wide"}`), apiversion.Max) // n3 does not list it
	if !errdefs.IsConflict(err) {
		t.Errorf("got %v", err)
	}
}

func TestCreateNetwork_concurrentCreatesOfOneName(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	c := enginetest.Cluster(t, multiengine.Config{NodeNames: true}, engines...)
	var wg sync.WaitGroup
	var made, refused atomic.Int32
	for range 20 {
		wg.Go(func() {
			_, err := c.Networks.CreateNetwork(t.Context(), []byte(`{"Name":"net"}`), apiversion.Max)
			switch {
			case err == nil:
				made.Add(1)
			case errdefs.IsConflict(err):
				refused.Add(1)
			default:
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if made.Load() != 1 || refused.Load() != 19 {
		t.Errorf("%d made, %d refused", made.Load(), refused.Load())
	}
	if got := clustertest.ListNetworks(t, c); len(got) != 1 {
		t.Errorf("the list shows %q", got)
	}
}

// The engine chooses the driver if the client specifies none.
func TestCreateNetwork_sendsNoDriverByDefault(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{Name: "n1"})
	c := enginetest.Cluster(t, multiengine.Config{}, e)
	id := clustertest.CreateNetwork(t, c, `{"Name":"net"}`)
	if got := e.Networks()[id]; got.Driver != "bridge" || got.Name != "net" {
		t.Errorf("created %+v", got)
	}
}
