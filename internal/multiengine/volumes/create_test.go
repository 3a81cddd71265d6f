package volumes_test

import (
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/google/go-cmp/cmp"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/testing/enginetest"
)

func createVolume(t *testing.T, c *multiengine.Cluster, body string) string {
	t.Helper()
	answer, err := c.Volumes.CreateVolume(t.Context(), []byte(body), apiversion.Max)
	if err != nil {
		t.Fatal(err)
	}
	var created struct{ Name string }
	if err := json.Unmarshal(answer, &created); err != nil {
		t.Fatal(err)
	}
	return created.Name
}

func TestCreateVolume_createsItOnAllEngines(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	c := enginetest.Cluster(t, multiengine.Config{NodeNames: true}, engines...)
	if name := createVolume(t, c, `{"Name":"data","Labels":{"a":"b"}}`); name != "data" {
		t.Errorf("answered %q", name)
	}
	if got := clustertest.ListVolumes(t, c); !slices.Equal(got, []string{"n1/data", "n2/data", "n3/data"}) {
		t.Errorf("the list shows %q", got)
	}
	for _, ref := range []string{"n2/only", "ID-n3/only"} {
		if name := createVolume(t, c, `{"Name":"`+ref+`"}`); name != ref {
			t.Errorf("answered %q", name)
		}
	}
	if got := clustertest.ListVolumes(t, c, "name=only"); !slices.Equal(got, []string{"n2/only", "n3/only"}) {
		t.Errorf("the list shows %q", got)
	}
	if _, err := c.Volumes.CreateVolume(t.Context(), []byte(`{"Name":"n9/only"}`), apiversion.Max); !errdefs.IsInvalidArgument(err) {
		t.Errorf("unknown node: %v", err)
	}
}

func TestCreateVolume_generatesOneNameForAllEngines(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	c := enginetest.Cluster(t, multiengine.Config{NodeNames: true}, engines...)
	name := createVolume(t, c, `{"Labels":{"a":"b"}}`)
	if len(name) != 64 || strings.Trim(name, "0123456789abcdef") != "" {
		t.Fatalf("made up %q", name)
	}
	for _, e := range engines {
		want := map[string]string{"a": "b", "com.docker.volume.anonymous": ""}
		if diff := cmp.Diff(want, e.Volumes()[name].Labels); diff != "" {
			t.Errorf("labels on %s: %s", e.Name(), diff)
		}
	}
	if name := createVolume(t, c, `{"Name":"n2/"}`); len(name) != 67 || !strings.HasPrefix(name, "n2/") {
		t.Errorf("on one node: %q", name)
	}
}

func TestCreateVolume_respectsTheWhitelist(t *testing.T) {
	c := enginetest.Cluster(t, multiengine.Config{NodeNames: true}, enginetest.StartMany(t, 3)...)
	createVolume(t, c, `{"Name":"data","Labels":{"com.docker.swarm.whitelists":"[\"node==n1|n3\",\"node==n2|n3\"]"}}`)
	if got := clustertest.ListVolumes(t, c); !slices.Equal(got, []string{"n3/data"}) {
		t.Errorf("the list shows %q", got)
	}
	for _, whitelist := range []string{`[\"node==n7\"]`, `[\"node\"]`} {
		_, err := c.Volumes.CreateVolume(t.Context(), []byte(`{"Name":"x","Labels":{"com.docker.swarm.whitelists":"`+whitelist+`"}}`), apiversion.Max)
		if !errdefs.IsInvalidArgument(err) {
			t.Errorf("%s: %v", whitelist, err)
		}
	}
}

func TestCreateVolume_rollsBackAfterAFailure(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	engines[0].AddVolume(enginetest.Volume{Name: "data"}) // with existing data
	c := enginetest.Cluster(t, multiengine.Config{NodeNames: true}, engines...)
	engines[2].Fail("POST", "/volumes/create", http.StatusConflict, "create data: conflict")
	_, err := c.Volumes.CreateVolume(t.Context(), []byte(`{"Name":"data"}`), apiversion.Max)
	if !errdefs.IsConflict(err) || err.Error() != "n3: create data: conflict" {
		t.Errorf("got %v", err)
	}
	if got := clustertest.ListVolumes(t, c); !slices.Equal(got, []string{"n1/data"}) {
		t.Errorf("what was there before must stay, all else must not: %q", got)
	}
}

func TestCreateVolume_doesNotRollBackSharedVolumes(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	engines[1].Fail("POST", "/volumes/create", http.StatusInternalServerError, "no such plugin")
	c := enginetest.Cluster(t, multiengine.Config{NodeNames: true}, engines...)
	_, err := c.Volumes.CreateVolume(t.Context(), []byte(`{"Name":"data","Driver":"netapp"}`), apiversion.Max)
	if want := "n2: no such plugin; the volume exists on n1"; clustertest.ErrText(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
	if _, stays := engines[0].Volumes()["data"]; !stays {
		t.Error("the volume was removed")
	}
}

func TestCreateVolume_forwardsBodyAndResponse(t *testing.T) {
	engines := enginetest.StartMany(t, 1)
	var sent []byte
	engines[0].Handle("POST", "/volumes/create", func(w http.ResponseWriter, r *http.Request) {
		sent, _ = io.ReadAll(r.Body)
		w.WriteHeader(http.StatusCreated)
		_, _ = w.Write([]byte(`{"Name":"data","Driver":"local","New":{"x":1}}`))
	})
	c := enginetest.Cluster(t, multiengine.Config{NodeNames: true}, engines...)
	answer, err := c.Volumes.CreateVolume(t.Context(), []byte(`{"Name":"n1/data","DriverOpts":{"o":"size=1"},"New":1.50}`), apiversion.Max)
	if err != nil || string(answer) != `{"Name":"n1/data","Driver":"local","New":{"x":1}}` {
		t.Errorf("answer %s, %v", answer, err)
	}
	if want := `{"Name":"data","DriverOpts":{"o":"size=1"},"New":1.50}`; string(sent) != want {
		t.Errorf("sent %s", sent)
	}
}

func TestCreateVolume_isNotBlockedByAnUnresponsiveEngine(t *testing.T) {
	t.Parallel() // with the other tests that wait for a probe to time out
	engines := enginetest.StartMany(t, 2)
	c := enginetest.Cluster(t, clustertest.Impatient(), engines...)
	engines[1].Freeze()
	_, err := c.Volumes.CreateVolume(t.Context(), []byte(`{"Name":"data"}`), apiversion.Max)
	if err == nil || !strings.HasPrefix(err.Error(), "n2: cannot be reached: ") {
		t.Errorf("got %v", err)
	}
	if got := clustertest.ListVolumes(t, c); got != nil {
		t.Errorf("left: %q", got)
	}
}

func TestCreateVolume_refusesWhatEnginesWouldIgnore(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	const options = `"DriverOpts":{"device":"//a/x","o":"password=secret1"}}`
	for _, same := range []string{`{"Name":"n2/data",` + options, `{"Name":"n2/data",` + options, `{"Name":"n2/data"}`} {
		createVolume(t, c, same)
	}
	other := `{"Name":"data",` + strings.Replace(options, "secret1", "secret2", 1)
	_, err := c.Volumes.CreateVolume(t.Context(), []byte(other), apiversion.Max)
	if text := clustertest.ErrText(err); !errdefs.IsConflict(err) || !strings.Contains(text, "options (o)") {
		t.Errorf("other options: %v", err)
	}
	_, err = c.Volumes.CreateVolume(t.Context(), []byte(`{"Name":"csi","ClusterVolumeSpec":{}}`), apiversion.Max)
	if !errdefs.IsNotImplemented(err) {
		t.Errorf("a cluster volume: %v", err)
	}
	if left := engines[0].Volumes(); len(left) > 0 {
		t.Errorf("the refused requests have left %v", left)
	}
}

func TestCreateVolume_leavesOutNodesWithoutThePlugin(t *testing.T) {
	local := state.Plugin{Kind: state.VolumePlugin, Name: "local"}
	swarm := &clustertest.Swarm{Plugins: map[string][]state.Plugin{
		"n1": {local}, "n2": {local, {Kind: state.VolumePlugin, Name: "acme/vol:latest"}},
	}}
	engines := enginetest.StartMany(t, 2)
	c := swarm.Manage(t, multiengine.Config{}, engines...)
	createVolume(t, c, `{"Name":"data","Driver":"acme/vol"}`)
	if n1, n2 := engines[0].Volumes(), engines[1].Volumes(); len(n1) != 0 || len(n2) != 1 {
		t.Errorf("n1 has %v, and n2 %v; want the volume on n2 only", n1, n2)
	}
	_, err := c.Volumes.CreateVolume(t.Context(), []byte(`{"Name":"new","Driver":"other"}`), apiversion.Max)
	if !errdefs.IsNotFound(err) || !strings.Contains(clustertest.ErrText(err), "no node has the volume plugin other enabled") {
		t.Errorf("a plugin that no node has: %v", err)
	}
	createVolume(t, c, `{"Name":"n1/new","Driver":"other"}`) // its engine decides
}

func TestCreateVolume_answersLikeInspect(t *testing.T) {
	for _, runHere := range []bool{false, true} {
		engines := enginetest.StartMany(t, 3)
		for _, e := range engines {
			own := clustertest.Respond(`{"Name":"plain","Driver":"local","Mountpoint":"/on/` + e.Name() + `"}`)
			e.AddVolume(enginetest.Volume{Name: "plain"})
			e.Handle(http.MethodGet, "/volumes/plain", own)
			e.Handle(http.MethodPost, "/volumes/create", own)
		}
		cfg := multiengine.Config{OwnNode: func() string { return "n2" }, RunHere: runHere}
		for _, nodes := range [][]*enginetest.Engine{engines, engines[1:2]} {
			c := new(clustertest.Swarm).Manage(t, cfg, nodes...)
			created, err := c.Volumes.CreateVolume(t.Context(), []byte(`{"Name":"plain"}`), apiversion.Max)
			if err != nil {
				t.Fatal(err)
			}
			inspected, err := c.Volumes.InspectVolume(t.Context(), "plain", apiversion.Max)
			if err != nil || string(inspected) != string(created) || !strings.Contains(string(created), "/on/n2") {
				t.Errorf("%d nodes: created %s, inspected %s, %v", len(nodes), created, inspected, err)
			}
		}
	}
}
