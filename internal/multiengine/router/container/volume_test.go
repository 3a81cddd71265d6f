package container_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/dockerapi/routertest"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/router/container"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestStart_isRefusedOnAVolumeThatMovesOrHasMoved(t *testing.T) {
	engines := enginetest.StartMany(t, 1)
	mounts := []map[string]string{{"Type": "volume", "Name": "data"}}
	for name, labels := range map[string]map[string]string{"before": nil, "after": {state.LabelOwnCopies: "data"}} {
		engines[0].AddContainer(enginetest.Container{Name: name, Mounts: mounts, Labels: labels})
	}
	swarm := &clustertest.Swarm{}
	cluster := swarm.Manage(t, clustertest.Fast(), engines...)
	c := &client{routertest.Open(t, dockerapi.Options{APIVersion: cluster.APIVersion}, container.New(cluster)), t}
	moving := &state.VolumeRecord{NodeID: "n1", TargetID: "n2"}
	away := &state.VolumeRecord{NodeID: "n2", Copies: map[string]state.VolumeCopy{"n1": {}}}
	for _, row := range []struct {
		record  *state.VolumeRecord
		request string
		status  int
		text    string
	}{
		{moving, "after/start", http.StatusConflict, "skep volume move --cancel data"},
		{away, "before/start", http.StatusConflict, "skep volume use data n1"},
		{away, "before/restart", http.StatusConflict, "skep volume use data n1"},
		{&state.VolumeRecord{NodeID: "n2"}, "before/start", http.StatusConflict, "skep volume use data n1"},
		{&state.VolumeRecord{NodeID: "n1", Undecided: "choose"}, "before/start", http.StatusConflict, "choose"},
		{away, "after/start", http.StatusNoContent, ""}, // its user has chosen the older copy
		{&state.VolumeRecord{NodeID: "n1"}, "before/start", http.StatusNoContent, ""},
	} {
		swarm.SetVolume("data", row.record)
		status, body := c.ask("POST /containers/"+row.request, "")
		if status != row.status || !strings.Contains(body, row.text) {
			t.Errorf("%s with %+v: got %d %s, want %d %s", row.request, row.record, status, body, row.status, row.text)
		}
	}
}
