package prune_test

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/google/go-cmp/cmp"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

// sentFilters returns the filters of the requests that an engine received.
func sentFilters(t *testing.T, e *enginetest.Engine, request string) []string {
	t.Helper()
	var out []string
	for _, r := range e.Requests(request) {
		_, query, _ := strings.Cut(r, "?")
		values, err := url.ParseQuery(query)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, values.Get("filters"))
	}
	return out
}

func TestPruneContainers_mergesResponsesAndKeepsUnknownFields(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	engines[0].Handle("POST", "/containers/prune", clustertest.Respond(`{"ContainersDeleted":["a","b"],"SpaceReclaimed":10,"New":[1]}`))
	engines[1].Handle("POST", "/containers/prune", clustertest.Respond(`{"ContainersDeleted":null,"SpaceReclaimed":0}`))
	engines[2].Handle("POST", "/containers/prune", clustertest.Respond(`{"ContainersDeleted":["c"],"SpaceReclaimed":5,"New":[2]}`))
	c := enginetest.Cluster(t, multiengine.Config{NodeNames: true}, engines...)
	got, err := c.Containers.PruneContainers(t.Context(), apifilter.New("until=1h"))
	if err != nil {
		t.Fatal(err)
	}
	if want := `{"ContainersDeleted":["a","b","c"],"SpaceReclaimed":15,"New":[1,2]}`; string(got) != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	for _, e := range engines {
		if sent := sentFilters(t, e, "POST /containers/prune"); !slices.Equal(sent, []string{`{"until":{"1h":true}}`}) {
			t.Errorf("%s was sent the filters %q", e.Name(), sent)
		}
	}
}

func TestPrune_nodeFilterSelectsEnginesAndIsNotForwarded(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	for _, e := range engines {
		e.AddVolume(enginetest.Volume{Name: "v"})
	}
	c := enginetest.Cluster(t, multiengine.Config{NodeNames: true}, engines...)
	got, err := c.Volumes.PruneVolumes(t.Context(), apifilter.New("node=n3", "node=ID-n1", "label=x"), apiversion.Version{Major: 1, Minor: 41})
	if err != nil {
		t.Fatal(err)
	}
	if want := `{"SpaceReclaimed":200,"VolumesDeleted":["n1/v","n3/v"]}`; string(got) != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if sent := engines[1].Requests("POST"); sent != nil {
		t.Errorf("an engine that was not meant got %q", sent)
	}
	if sent := sentFilters(t, engines[0], "POST /volumes/prune"); !slices.Equal(sent, []string{`{"label":{"x":true}}`}) {
		t.Errorf("filters sent: %q", sent)
	}
	if _, err := c.Volumes.PruneVolumes(t.Context(), apifilter.New("node=n9"), apiversion.Max); !errdefs.IsNotFound(err) {
		t.Errorf("a node that does not exist: %v", err)
	}
}

func TestPrune_someEnginesFail(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	engines[1].AddNetwork(enginetest.Network{Name: "net"})
	engines[0].Fail("POST", "/networks/prune", http.StatusConflict, "a prune operation is already running")
	c := enginetest.Cluster(t, multiengine.Config{NodeNames: true}, engines...)
	got, err := c.Networks.PruneNetworks(t.Context(), apifilter.Args{})
	if err != nil || string(got) != `{"NetworksDeleted":["n2/net"]}` {
		t.Errorf("one of two fails: %s, %v", got, err)
	}
	if left := clustertest.ListNetworks(t, c); len(left) != 0 {
		t.Errorf("the list still shows %q", left)
	}

	engines[1].Fail("POST", "/networks/prune", http.StatusInternalServerError, "broken")
	_, err = c.Networks.PruneNetworks(t.Context(), apifilter.Args{})
	if !errdefs.IsConflict(err) || err.Error() != "a prune operation is already running" {
		t.Errorf("all fail: %v", err)
	}
}

func TestPruneVolumes_keepsNamedVolumesOnOldEngines(t *testing.T) {
	old := enginetest.Start(t, enginetest.Config{Name: "old", API: "1.41"})
	young := enginetest.Start(t, enginetest.Config{Name: "young", API: "1.51"})
	c := enginetest.Cluster(t, multiengine.Config{}, old, young)
	for _, filters := range []apifilter.Args{{}, apifilter.New("all=1"), apifilter.New("all=false")} {
		if _, err := c.Volumes.PruneVolumes(t.Context(), filters, apiversion.Version{Major: 1, Minor: 51}); err != nil {
			t.Fatal(err)
		}
	}
	anonymous := `{"label":{"com.docker.volume.anonymous":true}}`
	if diff := cmp.Diff([]string{anonymous, "", anonymous}, sentFilters(t, old, "POST /volumes/prune")); diff != "" {
		t.Errorf("old engine:\n%s", diff)
	}
	if diff := cmp.Diff([]string{"", `{"all":{"1":true}}`, `{"all":{"false":true}}`}, sentFilters(t, young, "POST /volumes/prune")); diff != "" {
		t.Errorf("young engine:\n%s", diff)
	}
}
